-- Validates the reply to a GET of the wait queue. Anything that is not a well-formed queue counts
-- as an empty one.
local function valid_queue(value)
    local is_valid = type(value) == 'string' and #value % ENTRY_LENGTH == 0
    return is_valid and #value <= MAX_ENTRIES * ENTRY_LENGTH and value or ''
end

-- Returns the remaining milliseconds of the entry at position `at`, or nothing if it has expired.
-- An expiry too far in the future means that the clock was set back, so it also counts as expired.
local function entry_millis(queue, at)
    local ends = tonumber(string.sub(queue, at + TICKET_LENGTH, at + ENTRY_LENGTH - 2)) or 0
    local millis = ends - math.floor(now / MICROS_PER_MILLI)
    if millis > 0 and millis <= MAX_ENTRY_MILLIS then return millis end
end

-- Returns whether the entry at position `at` sorts after `ticket`. This compares bytes, because
-- Lua's string comparison would depend on the server's locale.
local function is_behind(queue, at, ticket)
    for index = 1, TICKET_LENGTH do
        local stored, own = string.byte(queue, at + index - 1), string.byte(ticket, index)
        if stored ~= own then return stored > own end
    end
end

-- Splits a queue into the entries before and after `ticket`, and says whether it has an entry for
-- it.
local function split_queue(queue, ticket)
    local at = string.find(queue, ticket, 1, true)
    if at then return string.sub(queue, 1, at - 1), string.sub(queue, at + ENTRY_LENGTH), true end
    local cut = #queue
    while cut > 0 and is_behind(queue, cut - ENTRY_LENGTH + 1, ticket) do
        cut = cut - ENTRY_LENGTH
    end
    return string.sub(queue, 1, cut), string.sub(queue, cut + 1), false
end

-- Finds the last live entry. Returns the entries up to it, its ticket, and its remaining
-- milliseconds.
local function last_live_entry(queue)
    for at = #queue - ENTRY_LENGTH + 1, 1, -ENTRY_LENGTH do
        local millis = entry_millis(queue, at)
        if millis then
            return string.sub(queue, 1, at + ENTRY_LENGTH - 1), string.sub(queue, at, at + TICKET_LENGTH - 1), millis
        end
    end
    return ''
end

-- Builds the reply for a waiter that is queued behind the ticket `ahead`. That ticket is left out
-- if the `earlier` entries already fill the queue.
local function queued(earlier, ahead, millis)
    return {QUEUED, now, millis, #earlier < MAX_ENTRIES * ENTRY_LENGTH and ahead or nil}
end

-- Runs SET through `run` without propagating it to the AOF or the replicas, if the server can turn
-- propagation both off and on again. Only use this for keys that expire and do not grant anything.
-- Delete such keys with a normal DEL, because a replica may have a copy from a snapshot, and
-- replicas never expire keys on their own.
local function set_in_memory(run, ...)
    local is_off = pcall(redis.set_repl, redis.REPL_ALL) and pcall(redis.set_repl, redis.REPL_NONE)
    local is_done, failure = pcall(run, 'SET', ...)
    -- Turn propagation back on even after an error, because a batch continues, and its locks must
    -- reach the AOF and the replicas.
    if is_off then redis.set_repl(redis.REPL_ALL) end
    if not is_done then error(failure, 0) end
end

-- Stores the entry for `ticket` between `earlier` and `later`. Errors are ignored, so that a server
-- that is out of memory still returns its refusal. Build the refusal before calling this: after
-- this write, even a read makes Redis 6 append an empty transaction to its AOF.
local function write_entry(queue_key, earlier, ticket, later, ttl, state)
    if #earlier >= MAX_ENTRIES * ENTRY_LENGTH then return end
    local ends = math.floor(now / MICROS_PER_MILLI) + math.min(MAX_ENTRY_MILLIS, ttl + 0)
    local queue = earlier .. string.format(ENTRY_FORMAT, ticket, ends, state) .. later
    set_in_memory(redis.pcall, queue_key, string.sub(queue, 1, MAX_ENTRIES * ENTRY_LENGTH), 'PX', MAX_ENTRY_MILLIS)
end

-- Finds the last live entry of a writer. Returns its ticket and its remaining milliseconds.
local function last_live_writer(queue)
    for at = #queue - ENTRY_LENGTH + 1, 1, -ENTRY_LENGTH do
        local ticket = string.sub(queue, at, at + TICKET_LENGTH - 1)
        local millis = string.sub(ticket, -1) ~= 'r' and entry_millis(queue, at)
        if millis then return ticket, millis end
    end
end
