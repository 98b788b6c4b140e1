-- Removes the entry of the reader `owner`. With `tells_time`, the reply must contain the clock.
local key, _, owner, tells_time = ...

local value = call('GET', key) or ''
local first_reader = SHARED_HEADER .. owner
-- Fast path for the only reader. It needs no clock.
if not tells_time and string.sub(value, 1, #first_reader) == first_reader
    and string.find(value, '\n', #first_reader, true) == #value then
    call('DEL', key)
    return CLOCK_IF_READ
end

if string.sub(value, 1, SHARED_HEADER_LENGTH) ~= SHARED_HEADER then return {MISSING, now} end
local others, latest, own = split_readers(value, owner)
if not own then return {MISSING, now} end
if #others == 0 then call('DEL', key) else write_readers(key, others, latest, own) end
return now
