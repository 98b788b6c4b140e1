-- Grants the free rows of a run with a few commands. batch.lua includes this where the guards have
-- passed, and the client has allowed bulk writes. Only rows that `grant` would grant are written.
local unpack = table.unpack or unpack

-- include: lib/permissions.lua

-- Returns one key of each row, and the values of those keys. Fails if one is no string, which MGET
-- alone would report as missing.
local function read_column(column)
    local names = {}
    for row = 1, count do names[row] = keys[key_at + width * (row - 1) + column] end

    local unread = call('EXISTS', unpack(names))
    if unread == 0 then return names, {} end

    local stored = call('MGET', unpack(names))
    for row = 1, count do
        if stored[row] then unread = unread - 1 end
    end
    assert(unread == 0)
    return names, stored
end

-- The added space makes a bare counter match too.
local function is_below_tokens(counter)
    local digits = string.match(counter .. ' ', DESCRIBED_COUNTER)
    return digits and digits + 0 < first
end

-- `entries` has each key before its value.
local function write_all(entries, millis)
    local size = #entries
    entries[size + 1], entries[size + 2] = 'PX', millis
    call('MSETEX', string.format('%d', size / 2), unpack(entries))
end

-- Returns the set of the granted rows, by their index in the batch. If it fails or returns nothing,
-- every row is run on its own.
local function grant_all()
    -- A user who may not set or delete a key gets the errors of the single scripts.
    local sample = keys[key_at]
    if not (may_run('MSETEX', '1', MARKER_KEY, '') and may_run('SET', sample, '')) then return end
    if not (may_run('EXISTS', sample) and may_run('MGET', sample) and may_run('DEL', sample)) then return end

    local lock_keys, holders = read_column(0)
    local counter_keys, old_counters = read_column(1)
    local queue_keys, queues = {}, {}
    if has_tickets then queue_keys, queues = read_column(2) end

    local granted, locks, counters, size, seen = {}, {}, {}, 0, {}
    for row = 1, count do
        local key, queue_key, old = lock_keys[row], queue_keys[row], old_counters[row]

        -- The reads do not show what earlier rows of this run will write. They may take the same
        -- name, or join the same queue.
        local is_taken = holders[row] or seen[key]
        local has_waiters = queues[row] or seen[queue_key]
        if not is_taken and not has_waiters and (not old or is_below_tokens(old)) then
            local owner_at = value_at + 2 * (row - 1)
            locks[size + 1], locks[size + 2] = key, values[owner_at]
            counters[size + 1], counters[size + 2] = counter_keys[row], values[owner_at + 1]
            granted[done + row], size = true, size + 2
        elseif queue_key then
            seen[queue_key] = true
        end
        seen[key] = true
    end
    if size == 0 then return end

    -- The counters come first, so that an error leaves no lock without its token. A full server
    -- refuses them, but would accept any write after the DEL below.
    write_all(counters, keep)

    -- After a downgrade, a replay of the AOF may drop MSETEX and keep the signature. This makes it
    -- lose the marker too, so that clients of every release start a quarantine.
    call('DEL', MARKER_KEY)
    call('MSETEX', '1', MARKER_KEY, MARKER)

    write_all(locks, ttl)
    return granted
end
