-- Writes the signature of a process to its append only file, and nowhere else.
-- Nobody reads the companion, but its write makes the signature a transaction. A replay that drops
-- the transactions of locks would keep a single SET.
local companion_key, key, process = KEYS[1], KEYS[2], ARGV[1]

local time = redis.call('TIME')
redis.call('DEL', companion_key, key)
redis.set_repl(redis.REPL_AOF)
redis.call('SET', companion_key, process)
redis.call('SET', key, string.format('%s %s%06d', process, time[1], time[2] + 0))
redis.set_repl(redis.REPL_NONE)
redis.call('DEL', companion_key, key)
