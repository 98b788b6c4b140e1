-- Removes `ticket` from a wait queue and its overflow list. Setting `left_key` notifies the waiters
-- behind it.
local queue_key, overflow_key, left_key, ticket = ...

-- include: lib/queue.lua
local queue = valid_queue(redis.pcall('GET', queue_key))
local listed = redis.pcall('GET', overflow_key)
local at = string.find(queue, ticket, 1, true)
if at and #queue == ENTRY_LENGTH then
    call('DEL', queue_key)
elseif at then
    set_in_memory(call, queue_key, string.sub(queue, 1, at - 1) .. string.sub(queue, at + ENTRY_LENGTH), 'KEEPTTL')
end
at = type(listed) == 'string' and string.find(listed, ticket, 1, true)
if at and #listed == TICKET_LENGTH then
    call('DEL', overflow_key)
elseif at then
    listed = string.sub(listed, 1, at - 1) .. string.sub(listed, at + TICKET_LENGTH)
    set_in_memory(call, overflow_key, listed, 'PX', OVERFLOW_MILLIS)
end
set_in_memory(call, left_key, '', 'PX', MAX_ENTRY_MILLIS)
return success
