-- Returns the call id. With a key, it also returns the key's remaining time.
local key, id = KEYS[1], ARGV[1] + 0

if key then return {id, redis.call('PTTL', key)} end
return id
