//! Real threads share a few names, and pause at random around the library's mutexes.
#![allow(clippy::disallowed_methods, reason = "these are real threads")]

use std::future::poll_fn;
use std::panic::Location;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Wake, Waker};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;

use crate::backend::memory::MemoryNode;
use crate::env::mutex_checks::set_preemption;
use crate::env::{Env, block_on, lock_unchecked, split_mix};
use crate::testing::faulty::{Fault, FaultyNode};
use crate::testing::{mutex_around_user_code, real_env};
use crate::{Held, Lock, LockName, Locks};

const SEED: u64 = 1;
const THREADS: u64 = 4;
const CALLS_PER_THREAD: usize = 40;
const PAUSE: Duration = Duration::from_micros(200);
/// Outlasts any stall of the machine.
const LIMIT: Duration = Duration::from_secs(30);

struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = split_mix(self.0);
        self.0 % bound
    }
}

/// The facts that the threads share outside of the library.
#[derive(Default)]
struct Truth {
    readers: AtomicUsize,
    writers: AtomicUsize,
    last_token: AtomicU64,
    pauses: AtomicUsize,
    /// The mutexes under which the user's code has run.
    findings: Mutex<Vec<&'static Location<'static>>>,
}

impl Truth {
    /// Makes this thread sleep at some of its mutexes, as if it had lost its CPU.
    fn pause_this_thread(self: &Arc<Self>, seed: u64) {
        let truth = Arc::clone(self);
        let mut dice = Dice(seed);
        set_preemption(Some(Box::new(move || {
            if dice.below(64) == 0 {
                truth.pauses.fetch_add(1, Ordering::SeqCst);
                thread::sleep(PAUSE);
            }
        })));
    }

    /// Runs a call with a new waker for each poll, as an executor that moves its tasks does.
    fn drive<T>(self: &Arc<Self>, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        block_on(poll_fn(|context| {
            let waker = CheckedWaker { task: context.waker().clone(), truth: Arc::clone(self) };
            call.as_mut().poll(&mut Context::from_waker(&Arc::new(waker).into()))
        }))
    }

    /// Works under the lock `a`, and checks that no writer is there too.
    fn work_under(&self, held: &Held) {
        let inside = if held.is_shared() { &self.readers } else { &self.writers };
        inside.fetch_add(1, Ordering::SeqCst);
        thread::sleep(PAUSE);

        let token = held.fencing_token().unwrap().get();
        assert!(held.is_valid() && token > self.last_token.load(Ordering::SeqCst), "{held:?}");
        assert_eq!(self.writers.load(Ordering::SeqCst), usize::from(!held.is_shared()));
        if !held.is_shared() {
            assert_eq!(self.readers.load(Ordering::SeqCst), 0);
            self.last_token.store(token, Ordering::SeqCst);
        }

        inside.fetch_sub(1, Ordering::SeqCst);
    }

    fn make_call(self: &Arc<Self>, locks: &Locks, dice: &mut Dice) {
        let lock = locks.lock("a");
        let guard = match dice.below(6) {
            0 => Some(self.drive(lock.shared().acquire()).unwrap()),
            1 => self.drive(lock.try_acquire()).unwrap(),
            // The call is cancelled, unless it gets the lock in its first poll.
            2 => lock.acquire().now_or_never().map(Result::unwrap),
            3 => self.drive(Lock::acquire_each([locks.lock("b"), lock])).unwrap().into_iter().next_back(),
            _ => Some(self.drive(lock.acquire()).unwrap()),
        };
        let Some(guard) = guard else { return };

        self.work_under(&guard);
        match dice.below(3) {
            0 => self.drive(guard.release()).unwrap(),
            1 => self.drive(guard.describe("text")).unwrap(),
            _ => drop(guard),
        }
    }
}

struct CheckedWaker {
    task: Waker,
    truth: Arc<Truth>,
}

impl Wake for CheckedWaker {
    fn wake(self: Arc<Self>) {
        lock_unchecked(&self.truth.findings).extend(mutex_around_user_code());
        self.task.wake_by_ref();
    }
}

/// A client whose replies arrive on the I/O thread.
fn client(env: &Arc<dyn Env>, nodes: &[Arc<MemoryNode>]) -> Locks {
    let mut builder = Locks::builder().env(Arc::clone(env)).node_timeout(LIMIT / 6).wait_at_most(LIMIT);
    for node in nodes {
        let link = FaultyNode::new(Arc::clone(node) as _, Arc::clone(env));
        link.set(Fault::delay(Duration::ZERO..PAUSE, Duration::ZERO..PAUSE));
        builder = builder.node(link);
    }
    block_on(builder.ttl(LIMIT).build()).unwrap()
}

#[test]
fn preempted_threads_take_turns_and_leave_nothing_behind() {
    let env = real_env().unwrap();
    let nodes = ["one", "two", "three"].map(|address| MemoryNode::new(address, Arc::clone(&env)));
    let clients = [client(&env, &nodes), client(&env, &nodes)];
    let truth = Arc::new(Truth::default());
    let of_io_thread = Arc::clone(&truth);
    env.spawn(Box::pin(async move { of_io_thread.pause_this_thread(SEED) }));

    thread::scope(|scope| {
        for number in 1..=THREADS {
            let locks = &clients[number as usize % clients.len()];
            let truth = &truth;
            scope.spawn(move || {
                let mut dice = Dice(SEED + number);
                truth.pause_this_thread(dice.below(u64::MAX));
                for _ in 0..CALLS_PER_THREAD {
                    truth.make_call(locks, &mut dice);
                }
                lock_unchecked(&truth.findings).extend(mutex_around_user_code());
            });
        }
    });
    let reports = clients.each_ref().map(|locks| block_on(locks.shutdown(LIMIT)));

    assert!(truth.pauses.load(Ordering::SeqCst) > 0);
    assert_eq!(lock_unchecked(&truth.findings).first(), None);
    assert!(reports.iter().all(|report| report.open_guards + report.unsettled == 0), "{reports:?}");
    for name in ["a", "b"].map(|name| LockName::new(name).unwrap()) {
        assert!(!nodes.iter().any(|node| node.is_held_by_anyone(&name)), "{name}");
    }
}

/// Reports each call, and then blocks until the test ends, as if it waited for Python's GIL.
struct BlockingWaker {
    called: mpsc::Sender<()>,
    interpreter: Arc<Mutex<()>>,
}

impl Wake for BlockingWaker {
    fn wake(self: Arc<Self>) {
        self.called.send(()).unwrap();
        drop(lock_unchecked(&self.interpreter));
    }
}

#[test]
fn spawned_call_keeps_a_blocking_waker_away_from_the_io_thread() {
    let env = real_env().unwrap();
    let locks = client(&env, &[MemoryNode::new("node", Arc::clone(&env))]);
    let unrelated = block_on(locks.lock("unrelated").acquire()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let interpreter = Arc::new(Mutex::new(()));
    let (called, calls) = mpsc::channel();
    let waker = Arc::new(BlockingWaker { called, interpreter: Arc::clone(&interpreter) }).into();

    let mut spawned = runtime.spawn(locks.lock("a").acquire());
    assert!(spawned.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
    let extended = thread::scope(|scope| {
        let _long_call = lock_unchecked(&interpreter);
        let (_running, ended) = tokio::sync::oneshot::channel::<()>();
        scope.spawn(|| runtime.block_on(ended));

        calls.recv_timeout(LIMIT).unwrap();
        block_on(unrelated.extend())
    });

    assert!(extended.is_ok(), "{extended:?}");
    assert!(block_on(spawned).unwrap().unwrap().is_valid());
}

#[test]
fn blocking_calls_outlast_the_budget_of_a_tokio_task() {
    let env = real_env().unwrap();
    let locks = client(&env, &[MemoryNode::new("node", Arc::clone(&env))]).blocking();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();

    // Tokio allows a task 128 steps, and each query waits for at least one of its channels.
    let task = runtime.spawn(async move { (0..150).all(|_| locks.look("a").unwrap().is_free()) });

    assert!(runtime.block_on(task).unwrap());
}
