//! Symmetry reduction: states that differ only by a permutation of nodes or clients count as one.
//!
//! The checker identifies a state by its hash. So equivalent states only need equal hashes, and a
//! path still names the actual nodes and clients. The hash covers one part for each node, sorted,
//! and the rest of the state. The smallest hash over all orders of the clients is used.

use std::hash::{Hash, Hasher};

use super::state::{NODES, Owner, State};

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let least = orders(self.clients.len()).iter().map(|order| self.digest(order)).min();
        least.unwrap_or(0).hash(hasher);
    }
}

impl State {
    /// A hash in which the client `order[n]` is called `n`, and nodes have no names.
    fn digest(&self, order: &[usize]) -> u64 {
        let owner = |owner: Owner| {
            let name = order.iter().position(|&client| client == usize::from(owner.client)).unwrap_or(0);
            (name, owner.draw)
        };
        let mut columns = [0; NODES];
        for (index, column) in columns.iter_mut().enumerate() {
            let mut mix = Mix::default();
            let node = &self.nodes[index];
            (
                node.key.map(|key| (owner(key.owner), key.expires, key.is_tombstone)),
                node.counter,
                node.memory,
            )
                .hash(&mut mix);
            for &client in order {
                node.readers[client].hash(&mut mix);
                if let Some(lease) = &self.clients[client].lease {
                    lease.machine.hash_node(index, node.incarnation.into(), &mut mix);
                }
            }
            let sum = |seed: u64, parts: &mut dyn Iterator<Item = u64>| parts.fold(seed, u64::wrapping_add);
            let mut requests = self.flying.iter().filter(|request| request.node == index);
            let mut requests =
                requests.by_ref().map(|request| Mix::of(&(owner(request.owner), request.what)));
            sum(0, &mut requests).hash(&mut mix);
            let mut settled = self.settled.iter().filter(|(_, node)| *node == index);
            let mut settled = settled.by_ref().map(|(settled, _)| Mix::of(&owner(*settled)));
            sum(0, &mut settled).hash(&mut mix);
            *column = mix.finish();
        }
        columns.sort_unstable();
        let mut mix = Mix::default();
        (columns, self.now, self.flushes, self.revocations, self.highest, self.highest_writer, self.broken)
            .hash(&mut mix);
        for &index in order {
            let client = &self.clients[index];
            (client.rounds, client.draws, client.is_reader, client.is_shut_down).hash(&mut mix);
            if let Some(lease) = &client.lease {
                (lease.owner.draw, lease.started, lease.caller, lease.delivered).hash(&mut mix);
                (lease.is_extending, lease.over).hash(&mut mix);
                lease.machine.hash_state(&mut mix);
            }
        }
        mix.finish()
    }
}

fn orders(clients: usize) -> &'static [&'static [usize]] {
    match clients {
        1 => &[&[0]],
        2 => &[&[0, 1], &[1, 0]],
        3 => &[&[0, 1, 2], &[0, 2, 1], &[1, 0, 2], &[1, 2, 0], &[2, 0, 1], &[2, 1, 0]],
        _ => unreachable!("a bound has three clients at the most"),
    }
}

/// A quick hash of 64 bits with few collisions (the finalizer of SplitMix64 after every word).
#[derive(Default)]
struct Mix(u64);

impl Mix {
    fn of(value: &impl Hash) -> u64 {
        let mut mix = Self::default();
        value.hash(&mut mix);
        mix.finish()
    }

    fn add(&mut self, word: u64) {
        let mut mixed = self.0.rotate_left(5) ^ word.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.0 = mixed ^ (mixed >> 31);
    }
}

impl Hasher for Mix {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.add(u64::from(*byte)));
    }

    fn write_u8(&mut self, value: u8) {
        self.add(value.into());
    }

    fn write_u64(&mut self, value: u64) {
        self.add(value);
    }

    fn write_usize(&mut self, value: usize) {
        self.add(value as u64);
    }

    fn write_isize(&mut self, value: isize) {
        self.add(value as u64);
    }
}
