-- Removes the entry of the reader `owner`.
local key, _, owner = ...

local value = call('GET', key) or ''
local find, first = string.find, SHARED_HEADER_LENGTH + 1
-- Fast path if this is the only reader. It avoids creating any strings.
if find(value, owner, first, true) == first and find(value, '\n', first, true) == #value then
    call('DEL', key)
    return success
end

-- include: lib/readers.lua
if string.sub(value, 1, SHARED_HEADER_LENGTH) ~= SHARED_HEADER then return {MISSING, now} end
local others, count, latest, own = read_readers(key, value, owner)
if not own then return {MISSING, now} end
if count > 0 then write_readers(key, others, latest, own); return success end -- safeguard: reader_release
call('DEL', key)
return success
