-- Adds `ticket` to the overflow list of a full wait queue, and returns the ticket that is LEAD
-- places ahead of it. Returns a plain success instead if the queue has room. The overflow list
-- never causes any other script to refuse a request.
local queue_key, overflow_key, ticket = ...

-- include: lib/queue.lua
local earlier = last_live_entry((split_queue(valid_queue(redis.pcall('GET', queue_key)), ticket)))
if earlier == '' then return success end
local listed = redis.pcall('GET', overflow_key)
if type(listed) ~= 'string' or #listed % TICKET_LENGTH ~= 0 then listed = '' end

-- Returns the ticket of the record that ends at position `last`, or false if `last` is 0.
local function ticket_of(records, last, length)
    return last > 0 and string.sub(records, last - length + 1, last - length + TICKET_LENGTH)
end

-- Returns the total length, in bytes, of the listed tickets that sort before `wanted`.
local function length_before(wanted)
    local low, high = 0, #listed / TICKET_LENGTH
    while low < high do
        local middle = math.ceil((low + high) / 2)
        local is_before = is_behind(wanted, 1, ticket_of(listed, middle * TICKET_LENGTH, TICKET_LENGTH))
        if is_before then low = middle else high = middle - 1 end
    end
    return low * TICKET_LENGTH
end

-- Skip listed tickets that sort before the whole queue. Their waiters are gone, or will find room
-- on their next attempt.
local passed, cut = length_before(string.sub(earlier, 1, TICKET_LENGTH)), length_before(ticket)
-- Walk backwards through the queue and the overflow list together. A ticket may be in both.
local in_queue, in_list, ahead = #earlier, cut
for _ = 1, LEAD do
    local one = ticket_of(earlier, in_queue, ENTRY_LENGTH)
    local other = in_list > passed and ticket_of(listed, in_list, TICKET_LENGTH)
    ahead = one and other and one ~= other and is_behind(other, 1, one) and other or one or other
    if not ahead then return success end
    if one == ahead then in_queue = in_queue - ENTRY_LENGTH end
    if other == ahead then in_list = in_list - TICKET_LENGTH end
end

if ticket_of(listed, cut + TICKET_LENGTH, TICKET_LENGTH) ~= ticket and cut - passed < MAX_OVERFLOW * TICKET_LENGTH then
    listed = string.sub(listed, passed + 1, cut) .. ticket .. string.sub(listed, cut + 1)
    listed = string.sub(listed, 1, MAX_OVERFLOW * TICKET_LENGTH)
    set_in_memory(redis.pcall, overflow_key, listed, 'PX', OVERFLOW_MILLIS)
end
return {QUEUED, now, 0, ahead}
