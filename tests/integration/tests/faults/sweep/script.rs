//! The scripts, and the meaning of their steps.

use super::*;

const WAIT: Duration = Duration::from_secs(6);
/// Steps with a star get faults. `stay` waits until the fault and its consequences are over.
pub(super) const ALL: &[(&str, &str)] = &[
    ("at_least", "connect *at_least release"),
    ("let_expire", "connect acquire *extend let_expire"),
    ("revoke", "connect other_holds *revoke stay other_holds stay"),
    ("renew", "connect acquire *renew stay release"),
    ("watched", "connect acquire watch *renew stay release"),
    ("long_ttl", "connect acquire_long watch *extend extend stay release"),
    ("connect", "other_holds *connect try"),
    ("new_name", "connect *try stay *release other_holds stay"),
    ("busy", "connect other_holds *try stay"),
    ("cancel", "connect rival *cancel other_holds stay"),
    ("again", "connect rival *acquire *extend *release acquire stay release"),
    ("describe", "connect acquire *describe describe *look stay release"),
    ("once_per", "connect rival *once release stay check_period"),
    ("give_back", "connect once *give_back release stay check_period"),
    ("next_period", "connect once *give_back release once release stay check_period"),
    ("handoff", "connect acquire *handoff stay *release"),
    ("wait", "connect other_holds *wait stay release"),
    ("semaphore", "connect *permit stay release"),
    ("shared", "connect rival *read *extend stay *release other_holds stay"),
    ("election", "connect *campaign *proclaim proclaim *leader stay *resign"),
];

#[derive(Default)]
struct Player {
    addresses: Vec<String>,
    subject: Option<Locks>,
    guard: Option<LockGuard>,
    leadership: Option<Leadership>,
    others_guard: Option<LockGuard>,
    /// Whether the periodic job must be due. `None` if either is right.
    is_due: Option<bool>,
    tasks: JoinSet<()>,
}

pub(super) async fn run(cell: Arc<Cell>) {
    let mut player = Player { addresses: cell.store.addresses.clone(), ..Player::default() };
    let proxied = if cell.store.layout.is_fleet() { 1 } else { player.addresses.len() };
    let network = Arc::new(Network::start_for(Protocol::Bytes, &player.addresses[..proxied], 1).unwrap());
    for (proxy, address) in network.proxies().zip(&mut player.addresses) {
        let cell = Arc::clone(&cell);
        proxy.inject(move |request| cell.on_request(request));
        *address = proxy.reached_at();
    }
    player.tasks.spawn(Arc::clone(&cell).patrol());
    player.tasks.spawn(follow_fault(Arc::clone(&cell), Arc::clone(&network)));

    for (number, word) in cell.steps.split(' ').enumerate() {
        cell.state().step = number;
        cell.log(word.to_owned());
        let result = timeout(6 * TTL, player.step(&cell, word.trim_start_matches('*'))).await;
        cell.check(result.is_ok(), format!("the step {word} hangs"));
        // The step's requests in the background count too.
        sleep(millis(100)).await;
    }

    cell.state().step = usize::MAX;
    (player.guard, player.leadership) = (None, None);
    player.others_guard.take_if(|_| !cell.state().is_semaphore);
    if let Some(subject) = &player.subject {
        cell.check_recovery(subject).await;
    }

    // These handles would keep the subject alive.
    cell.state().holders.clear();
    cell.state().terms.clear();
}

/// Extends an outage to all connections, and alerts the rival when a late request arrives.
async fn follow_fault(cell: Arc<Cell>, network: Arc<Network>) {
    cell.fired.wait().await;
    if cell.plan.unwrap().1 == OUTAGE {
        sleep(millis(20)).await;
        network.proxies().for_each(|proxy| proxy.cut(Direction::Both));
    }

    sleep_until(cell.fault_end().unwrap()).await;
    network.proxies().for_each(Proxy::mend);
    cell.changed.notify_one();
}

impl Player {
    async fn acquire(&mut self, cell: &Cell, options: impl FnOnce(Lock) -> Lock) -> Option<()> {
        let lock = options(self.subject.as_ref()?.lock(&cell.name).wait_at_most(WAIT));
        self.guard = Some(cell.granted(cell.ok(lock.acquire().await)?));
        Some(())
    }

    /// Runs one step. Returns `None` if it has failed, or lacks the result of an earlier step.
    async fn step(&mut self, cell: &Arc<Cell>, word: &str) -> Option<()> {
        let name = &cell.name;
        let other = &cell.store.other;
        let subject = self.subject.clone();

        match word {
            "connect" => {
                while self.subject.is_none() {
                    self.subject = cell.ok(cell.store.builder(&self.addresses).build().await);
                    sleep(millis(100)).await;
                }
            }
            "rival" => cell.try_rival().await?,
            "other_holds" => {
                self.others_guard = None;
                let guard = cell.ok(other.lock(name).wait_at_most(WAIT).acquire().await)?;
                self.others_guard = Some(cell.granted(guard));
            }
            "try" => self.guard = Some(cell.granted(cell.ok(subject?.lock(name).try_acquire().await)??)),
            "cancel" => {
                let result = cell.ok(timeout(millis(100), subject?.lock(name).acquire()).await)?;
                drop(cell.granted(result.ok()?));
            }
            "acquire" => self.acquire(cell, |lock| lock).await?,
            "acquire_long" => self.acquire(cell, |lock| lock.ttl(3 * TTL)).await?,
            "read" => self.acquire(cell, Lock::shared).await?,
            "at_least" => {
                let start = Instant::now();
                let time = TTL + millis(2_000);
                self.acquire(cell, |lock| lock.hold_at_least(time)).await?;
                cell.state().promised = Some(start + time);
            }
            "permit" => {
                self.others_guard = Some(other.semaphore(name, 2).acquire().await.ok()?.into_guard());
                cell.state().is_semaphore = true;
                let permit = cell.ok(subject?.semaphore(name, 2).wait_at_most(WAIT).acquire().await)?;
                self.guard = Some(cell.granted(permit.into_guard()));
            }
            "wait" | "handoff" => {
                let holder = self.guard.take().or(self.others_guard.take());
                let release = async move { (sleep(millis(300)).await, drop(holder)) };
                tokio::join!(self.acquire(cell, |lock| lock), release).0?;
            }
            "extend" => drop(cell.ok(self.guard.as_ref()?.extend().await)),
            "renew" => {
                let (guard, before) = self.guard.as_ref().map(|guard| (guard, guard.valid_until()))?;
                while guard.is_valid() && guard.valid_until() == before {
                    sleep(millis(100)).await;
                }
            }
            "describe" | "proclaim" => {
                let text = format!("text-{}", cell.state().step);
                cell.state().text = None;
                match &self.leadership {
                    Some(leadership) => cell.ok(leadership.proclaim(&text).await)?,
                    None => cell.ok(self.guard.as_ref()?.describe(&*text).await)?,
                }
                cell.state().text = Some(text);
                cell.check_text().await;
            }
            "look" => {
                let is_free = subject?.look(name).await.ok()?.is_free();
                cell.check(!is_free || cell.relied_on().is_zero(), "a held lock looks free");
            }
            "watch" => {
                let (subject, cell) = (subject?, Arc::clone(cell));
                self.tasks.spawn(async move {
                    // Earlier queries would shift the planned request.
                    cell.fired.wait().await;
                    loop {
                        sleep(millis(250)).await;
                        subject.look(&cell.name).await.unwrap();
                    }
                });
            }
            "release" => {
                let guard = self.guard.take()?;
                let (had_time, result) = (guard.remaining() > millis(3_000), guard.release().await);
                let was_gone = matches!(result, Err(ReleaseError::NotHeld { reason: None, .. }));
                cell.check(!(had_time && was_gone), "the guard was valid, but the store had no lock");
                cell.ok(result)?;
                cell.check_free(word).await;
            }
            "let_expire" => {
                let guard = self.guard.take()?;
                cell.state().promised = Some(Instant::now() + guard.remaining());
                guard.let_expire();
            }
            "revoke" => {
                cell.ok(subject?.revoke(name).await)?;
                cell.check(cell.relied_on().is_zero(), "revoke succeeded, but the holder goes on");
                cell.check_free(word).await;
            }
            "once" => {
                let was_due = self.is_due.take();
                self.acquire(cell, |lock| lock.once_per(60 * TTL)).await?;
                cell.check(was_due != Some(false), "the job has started twice in its period");
                self.is_due = Some(false);
            }
            "give_back" => {
                self.is_due = cell.ok(self.guard.as_ref()?.give_back_period().await).map(|()| true)
            }
            "check_period" => {
                let is_due = cell.ok(other.period(name).await)?.is_none();
                cell.check(self.is_due != Some(!is_due), format!("the period is wrong: due is {is_due}"));
            }
            "campaign" => {
                let leadership = cell.ok(subject?.election(name).wait_at_most(WAIT).campaign().await)?;
                cell.check_grant(leadership.epoch().get());
                cell.state().terms.push(leadership.term());
                self.leadership = Some(leadership);
            }
            "leader" => {
                let leader = cell.ok(subject?.election(name).leader().await)?;
                cell.check(leader.is_some() || cell.relied_on().is_zero(), "nobody seems to lead");
            }
            "resign" => {
                cell.ok(self.leadership.take()?.resign().await)?;
                cell.check_free(word).await;
            }
            "stay" => {
                sleep_until((cell.fault_end()? + millis(1_000)).max(*cell.fired.get()? + TTL / 2)).await;
                let guard = self.guard.as_ref().map(|guard| guard.is_valid());
                let is_valid = guard.or(self.leadership.as_ref().map(|term| term.is_valid()))?;
                cell.check(is_valid || cell.plan?.1 == OUTAGE, "one short fault has ended the lock");
            }
            _ => panic!("unknown step {word}"),
        }
        Some(())
    }
}
