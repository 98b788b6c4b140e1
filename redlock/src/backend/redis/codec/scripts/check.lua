-- Checks that a server can run the lock's scripts, and changes nothing.
--
-- KEYS[1], if given, is a key that nobody writes. ARGV has commands, each after its number of words.
-- The reply starts with the error of a write, or an empty string. One code for each command follows.
local DENIED, ALLOWED, NO_SUCH_COMMAND = 0, 1, 2
local key, reply = KEYS[1], {''}

-- Every acquire needs these two. Some services lack them, and the script fails here.
redis.call('TIME')
cmsgpack.unpack(cmsgpack.pack(0))

if key then
    local result = redis.pcall('GET', key) or redis.pcall('SET', key, '', 'XX', 'PX', 1)
    if type(result) == 'table' and result.err then reply[1] = result.err end
end

local at = 1
while redis.acl_check_cmd and ARGV[at] do
    local words = tonumber(ARGV[at])
    local exists, is_allowed = pcall(redis.acl_check_cmd, (table.unpack or unpack)(ARGV, at + 1, at + words))
    reply[#reply + 1] = not exists and NO_SUCH_COMMAND or is_allowed and ALLOWED or DENIED
    at = at + words + 1
end
return reply
