-- Writes the signature of a process to its append only file, and nowhere else.
-- Clients up to version 0.2.0 read the first key, which has no time.
local undated_key, key, process = KEYS[1], KEYS[2], ARGV[1]

local time = redis.call('TIME')
redis.call('DEL', undated_key, key)
redis.set_repl(redis.REPL_AOF)
redis.call('SET', undated_key, process)
redis.call('SET', key, string.format('%s %s%06d', process, time[1], time[2] + 0))
redis.set_repl(redis.REPL_NONE)
redis.call('DEL', undated_key, key)
