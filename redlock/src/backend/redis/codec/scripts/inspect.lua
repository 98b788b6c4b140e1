-- Returns a lock's holder, remaining TTL and description, its fencing counter, and the number of
-- waiters.
local key, counter_key, queue_key = ...

-- include: lib/counter.lua
-- include: lib/queue.lua
local queue, waiters = valid_queue(redis.pcall('GET', queue_key)), nil
for at = 1, #queue, ENTRY_LENGTH do
    local state = string.sub(queue, at + ENTRY_LENGTH - 1, at + ENTRY_LENGTH - 1)
    if state == ENTRY_WAITING and entry_millis(queue, at) then waiters = (waiters or 0) + 1 end
end

local counter, text = read_counter(counter_key)
if not counter then return invalid_counter(counter_key) end
local holder = call('GET', key)
if not holder then
    -- After a flush, a missing key does not prove that the lock is free, so report a changed marker
    -- instead.
    if type(STORED) == 'string' and (call('GET', MARKER_KEY) or '') ~= STORED then return {UNMARKED, now} end
    return {MISSING, now, NO_EXPIRY, counter, waiters}
end
local description = string.sub(string.match(text, ' (.*)') or '', 1, MAX_DESCRIPTION_LENGTH)
local length = string.sub(holder, 1, SHARED_HEADER_LENGTH) == SHARED_HEADER and MAX_SHARED_LENGTH
holder = string.sub(holder, 1, length or MAX_HOLDER_LENGTH)
return {HELD, now, call('PTTL', key), counter, holder, description, waiters}
