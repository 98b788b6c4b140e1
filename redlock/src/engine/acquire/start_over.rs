//! Repeats the acquisition of several locks until all of them are held at the same time.

/// Calls `attempt` with its number, which counts from 1, for as long as it returns `None`.
pub(crate) async fn until_all_held<T, E, Attempt>(attempt: impl Fn(u32) -> Attempt) -> Result<T, E>
where
    Attempt: Future<Output = Result<Option<T>, E>>,
{
    let mut attempts = 0_u32;
    loop {
        attempts = attempts.saturating_add(1);

        if let Some(held) = attempt(attempts).await? {
            return Ok(held);
        }
    }
}
