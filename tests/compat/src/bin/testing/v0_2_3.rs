//! The additions of 0.2.3, 10563b1, behind the feature `testing`.

use redlock::Protections;

shapes! {
    #[non_exhaustive] struct Protections { reply_id: bool }
}
