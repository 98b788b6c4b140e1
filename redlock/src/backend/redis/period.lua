-- Stores a period record unless the stored one has the same or a greater version. Returns the stored record.
-- `header_length` is missing only if the safeguard period_order is off.
local key, record, retention, header_length = KEYS[1], ARGV[1], ARGV[2], ARGV[3]

local stored = redis.call('GET', key)
if stored and header_length and string.sub(stored, 1, header_length) >= string.sub(record, 1, header_length) then
    return stored
end
redis.call('SET', key, record, 'PX', retention)
return record
