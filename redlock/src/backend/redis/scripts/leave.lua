-- Removes `ticket` from a wait queue. Setting `left_key` notifies the waiter behind it.
local queue_key, left_key, ticket = ...

-- include: lib/queue.lua
local queue = valid_queue(redis.pcall('GET', queue_key))
local at = string.find(queue, ticket, 1, true)
if at and #queue == ENTRY_LENGTH then
    call('DEL', queue_key)
elseif at then
    call('SET', queue_key, string.sub(queue, 1, at - 1) .. string.sub(queue, at + ENTRY_LENGTH), 'KEEPTTL')
end
call('SET', left_key, '', 'PX', MAX_ENTRY_MILLIS)
return now
