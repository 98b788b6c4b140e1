//! Describes the events of a run for people, one per line.

use redlock::OwnerToken;
use redlock::node::Reply;
use redlock::testing::faulty::Op;

use super::event::Event;
use super::scene::Scene;

/// The line for an event; `None` if it is of no interest.
pub(crate) fn describe(scene: &Scene, event: &Event<'_>) -> Option<String> {
    let caller = |call: usize| format!("client {}  call {call}", scene.calls[call].client);
    let holder = |hold: usize| caller(scene.holds[hold].call);
    Some(match event {
        Event::Began { call: number } => {
            let call = &scene.calls[*number];
            let list = (!scene.setting.procedures.is_empty()).then(|| scene.list_of(call.process));
            format!(
                "{}: {}{}",
                caller(*number),
                call.action,
                list.map(|list| format!(" on {list}")).unwrap_or_default()
            )
        }
        Event::Stalled { call, time } => format!("{} is not polled for {time:.1?}", caller(*call)),
        Event::Ended { call, result } => format!("{} returns {result:?}", caller(*call)),
        Event::Acquired { hold: number } => {
            let hold = &scene.holds[*number];
            let (owner, left) = (owner(scene, hold.owner), hold.held.remaining());
            format!("{} holds {:?} as {owner}, valid for {left:.1?}", holder(*number), hold.name)
        }
        Event::LetGo { hold: number } => {
            let hold = &scene.holds[*number];
            format!("{} lets go of {:?} ({:?})", holder(*number), hold.name, hold.held.state())
        }
        Event::Heartbeat { hold, .. } if scene.holds[*hold].is_stalled() => {
            format!("{} sends a late heartbeat", holder(*hold))
        }
        Event::TookToken { hold } => format!("{} takes a work token", holder(*hold)),
        Event::Step { hold, length } => format!("{} begins a step of {length:.1?}", holder(*hold)),
        Event::LongStepAsked { hold } => format!("{} asks for a long step", holder(*hold)),
        Event::StepBegan { hold, longest, .. } => {
            format!("{} takes a step of at most {longest:.1?}", holder(*hold))
        }
        Event::Cancelled { hold } => {
            let left = scene.holds[*hold].held.remaining();
            format!("{} has its work cancelled, valid for {left:.1?}", holder(*hold))
        }
        Event::StepDone { hold } => format!("{} ends its step", holder(*hold)),
        Event::StepAbandoned { hold, .. } => format!("{} abandons its step", holder(*hold)),
        Event::StepRefused { hold } => format!("{} is refused a step", holder(*hold)),
        Event::FoundLost { hold } => format!("{} learns of a loss from its release", holder(*hold)),
        Event::CutShort { hold } => format!("{} has its work cut short", holder(*hold)),
        Event::LeftToExpire { hold } => format!("{} lets its lock expire", holder(*hold)),
        Event::WorkFailed { hold } => format!("{} fails in its work", holder(*hold)),
        Event::Told { hold, reason } => format!("{} is notified of a loss: {reason:?}", holder(*hold)),
        Event::Heard(asked, Err(error)) => format!("client {}  {:?} fails: {error}", asked.client, asked.op),
        Event::Ran(ran) => {
            let op = if ran.op == Op::Mark { "Revoke".to_owned() } else { format!("{:?}", ran.op) };
            let reply = match &ran.reply {
                Reply::Granted(_) => format!("granted for {:.1?}", ran.after.remaining.unwrap_or_default()),
                Reply::Refused(refusal) => format!("refused ({:?})", refusal.reason),
            };
            format!("  node {}  {op} {:?} of {}: {reply}", ran.node, ran.name, owner(scene, ran.owner))
        }
        Event::Released { node, name, owner: token, was_held: true } => {
            format!("  node {node}  Release {name:?} of {}", owner(scene, *token))
        }
        Event::Marked { node, mark, config, is_admitted, .. } => {
            let state = if *is_admitted { "admitted" } else { "in quarantine" };
            let (fleet, set, stage) = (config.fleet >> 48, config.epoch, config.stage);
            format!("  node {node}  {mark:?} for fleet {fleet:04x}, set {set} {stage:?}: {state}")
        }
        Event::RosterWritten { node, roster } => {
            format!("  node {node}  roster {:?}", String::from_utf8_lossy(roster))
        }
        Event::Promised { call, time } => format!("{} promises a quorum in {time:.1?}", caller(*call)),
        Event::Commanded { change, step } => format!("operator  {step:?} {change}"),
        Event::Operated { change, step, result } => match result {
            Some(Ok(())) => format!("operator  {step:?} {change} succeeds"),
            Some(Err(error)) => format!("operator  {step:?} {change} fails: {error}"),
            None => format!("operator  {step:?} {change} is interrupted"),
        },
        Event::Copied { change, .. } => format!("operator  has copied the periods from {change}"),
        Event::Edited { client, list } => format!("operator  edits the list of client {client}: {list}"),
        Event::Moved { address, from, to, .. } => {
            format!("operator  moves host-{address} from node {from} to node {to}")
        }
        Event::Advised { client, advice } => format!("operator  follows client {client}: {advice:?}"),
        Event::ClockSet { node, micros } => {
            format!("fault     the clock of node {node} moves by {micros} us")
        }
        Event::Initialising { .. } => "operator  runs init".to_owned(),
        Event::Replayed { node, is_trusted } => {
            format!("fault     node {node} replays an AOF; trusted: {is_trusted}")
        }
        Event::EvictionSet { node, evicts } => format!("fault     node {node} evicts keys: {evicts}"),
        Event::Evicted { node, name } => format!("fault     node {node} evicts {name:?}"),
        Event::Fault(text) => format!("fault     {text}"),
        Event::Forgot { node } => format!("fault     node {node} loses its memory"),
        Event::Deleted { node, name } => format!("fault     {name:?} is deleted on node {node}"),
        Event::Crashed { client } => format!("fault     client {client} crashes"),
        _ => return None,
    })
}

/// Names an owner token by its client and its number, for example `owner 2.17`.
pub(crate) fn owner(scene: &Scene, token: OwnerToken) -> String {
    match scene.leases.iter().find(|(owner, _)| [**owner, owner.tombstone()].contains(&token)) {
        Some((_, lease)) => format!("owner {}.{}", scene.processes[lease.process].client, lease.number),
        None => "an unknown owner".to_owned(),
    }
}
