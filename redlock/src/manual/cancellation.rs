//! What happens when a future or a guard is dropped.
//!
//! Every future can be dropped at any await point. This table shows what each one leaves behind:
//!
//! | dropped | what remains |
//! |---|---|
//! | [`acquire`](Lock::acquire), [`try_acquire`](Lock::try_acquire) | Nothing. Whatever a node may have granted is released in the background. |
//! | [`run`](Lock::run) | The work is dropped first; then the lock is released in the background. |
//! | [`extend`](Held::extend) | The validity is unchanged. Some nodes may keep the lock for longer. |
//! | [`describe`](Held::describe) | As [`extend`](Held::extend). Some nodes may show the new text; all of them do after the next renewal. |
//! | [`finish`](LockGuard::finish), [`release`](LockGuard::release) | The lock is no longer held. The release continues in the background. |
//! | [`long_step`](Held::long_step) | No step has begun. The nodes may keep the lock for the step's time, unless it is released. |
//! | [`lost`](Held::lost), [`stop_requested`](Held::stop_requested), [`at_risk`](Held::at_risk), [`state_changed_from`](Held::state_changed_from) | Nothing. |
//! | [`build`](LocksBuilder::build) | Nothing. Its connections and threads end. |
//! | [`preflight`](Locks::preflight), [`look`](Locks::look), [`list`](Locks::list) | Nothing. |
//! | [`revoke`](Locks::revoke), [`force_revoke`](Locks::force_revoke) | The holder may or may not lose its lock. |
//! | [`LockGuard`] | The lock is no longer held. It is released in the background, without blocking. |
//! | [`Step`] | The lock is kept for the step's stated time, even if its guard is dropped too. |
//! | futures and guards of an [`Election`] | See the table on its page. |
//! | the last [`Locks`] and guard | Threads and connections end once every pending release is done or its lock has expired. |
//!
//! A [step](Step) or a [work token](Working) defers each of these releases until its work has
//! ended.
//!
//! When the process exits, its background work ends too. A lock that was not released by then
//! expires with its TTL, or on ZooKeeper with its session. To wait for releases, call
//! [`Locks::shutdown`], or let the last drop wait ([`LocksBuilder::linger`]).

use crate::{Election, Held, Lock, LockGuard, Locks, LocksBuilder, Step, Working};
