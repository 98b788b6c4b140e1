-- Gives the owner of a name more time, and stores its fencing token again. `restore`: a free name is given back, too.
if now > deadline then return {STALE, now} end -- safeguard: stale_deadline
--> judged -- safeguard: marker_check
local holder = call('GET', key)
--> held -- safeguard: extend_owner_check
if not holder and not restore then return {MISSING, now} end
if not keep then
    --> give
    return now
end
-- Usually the counter is stored already, and only needs more time.
if token <= now + 1000000 and call('GET', counter_key) == stored then
    --> give
    call('PEXPIRE', counter_key, keep)
    return now
end
--> read_counter
local counter = math.max(old, token)
--> give
--> store
--> granted
