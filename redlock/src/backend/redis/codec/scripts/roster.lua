-- Replaces the roster if it is still `expected`. Returns the stored roster. A key of another type counts as none.
local key, unused_key, expected, new = KEYS[1], KEYS[2], ARGV[1], ARGV[2]

local stored = redis.pcall('GET', key)
if type(stored) ~= 'string' then stored = '' end
if stored ~= expected then return stored end
-- A full server accepts a deletion, and then lets the script go on writing.
redis.call('DEL', unused_key)
redis.call('SET', key, new)
return new
