//! The collections in which a caller can pass several locks, and gets their guards back.

#[cfg(doc)]
use super::Lock;

mod sealed {
    pub trait Sealed {}
    impl<T, const N: usize> Sealed for [T; N] {}
    impl<T> Sealed for Vec<T> {}
}

/// The argument of [`Lock::acquire_each`]: an array or a `Vec` of locks. The guards come back in
/// the same kind of collection.
pub trait Several: IntoIterator + sealed::Sealed {
    /// The same kind of collection, with as many elements of type `T`.
    type Of<T>: TryFrom<Vec<T>>;
}

impl<L, const N: usize> Several for [L; N] {
    type Of<T> = [T; N];
}

impl<L> Several for Vec<L> {
    type Of<T> = Vec<T>;
}

/// Converts `each` into the same kind of collection as the arguments. `each` must have one element
/// per lock.
pub(crate) fn into_collection<S: Several, T>(each: Vec<T>) -> S::Of<T> {
    match S::Of::try_from(each) {
        Ok(each) => each,
        Err(_) => unreachable!("there is one for each lock"),
    }
}
