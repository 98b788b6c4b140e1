-- Writes all KEYS or none. ARGV has a token and a value for each key.
-- Returns 0 if a token is stale.
for i, key in ipairs(KEYS) do
    if tonumber(redis.call('HGET', key, 'token') or 0) > tonumber(ARGV[2 * i - 1]) then return 0 end
end
for i, key in ipairs(KEYS) do
    redis.call('HSET', key, 'token', ARGV[2 * i - 1], 'value', ARGV[2 * i])
end
return 1
