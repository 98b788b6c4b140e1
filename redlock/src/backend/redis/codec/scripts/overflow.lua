-- Lists `ticket` behind a full wait queue, and names the ticket that is LEAD places ahead of it.
-- Names none if there is room. No other script refuses anything because of this list.
local queue_key, overflow_key, ticket = ...

-- include: lib/queue.lua
local earlier = last_live_entry((split_queue(valid_queue(redis.pcall('GET', queue_key)), ticket)))
if earlier == '' then return success end
local listed = redis.pcall('GET', overflow_key)
if type(listed) ~= 'string' or #listed % TICKET_LENGTH ~= 0 then listed = '' end

-- Returns the ticket of the record that ends at position `last`, or false at the beginning.
local function ticket_of(records, last, length)
    return last > 0 and string.sub(records, last - length + 1, last - length + TICKET_LENGTH)
end

-- Returns the length of the listed tickets that rank before `wanted`.
local function length_before(wanted)
    local low, high = 0, #listed / TICKET_LENGTH
    while low < high do
        local middle = math.ceil((low + high) / 2)
        local is_before = is_behind(wanted, 1, ticket_of(listed, middle * TICKET_LENGTH, TICKET_LENGTH))
        if is_before then low = middle else high = middle - 1 end
    end
    return low * TICKET_LENGTH
end

-- Tickets ahead of the whole queue are dead, or will find room when they ask.
local passed, cut = length_before(string.sub(earlier, 1, TICKET_LENGTH)), length_before(ticket)
-- Walks back through the queue and the list together. A ticket may be in both.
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
