-- Stores `record`, unless the stored period record has the same or a greater version, and returns
-- the record that is now stored.
-- A read passes no `record`. `header_length` is missing only if the safeguard period_order is off.
local key, record, retention, header_length = ...

local stored = call('GET', key)
if not record then return {DONE, stored} end
if stored and header_length and string.sub(stored, 1, header_length) >= string.sub(record, 1, header_length) then
    return {DONE, stored}
end
call('SET', key, record, 'PX', retention)
return {DONE, record}
