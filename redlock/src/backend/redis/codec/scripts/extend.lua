-- Extends the owner's lock. With `keep`, also stores the fencing token again.
-- With `restore`, gives the lock back to the owner if it is free.
local key, counter_key, owner, ttl, deadline, keep, token_text, token, _, restore = ...

if now > deadline then return {STALE, now} end -- safeguard: stale_deadline
if marker ~= MARKER then return marker_error or {UNMARKED, now} end -- safeguard: marker_check
-- include: lib/holder.lua
local holder = call('GET', key)
if holder and holder ~= owner then return held(key, holder) end -- safeguard: extend_owner_check
if not holder and not restore then return {MISSING, now} end

-- Fast path: there is no counter, or it already has the right value and only its TTL needs
-- extending.
if not keep or (token <= now + MAX_HINT_SKEW and call('GET', counter_key) == token_text) then
    set_owner(key, holder, owner, ttl)
    if keep then call('PEXPIRE', counter_key, keep) end
    return success
end

-- include: lib/counter.lua
local old, old_text = read_counter(counter_key)
if not old then return invalid_counter(counter_key) end
local counter = math.max(old, token)
set_owner(key, holder, owner, ttl)
write_counter(counter_key, counter, keep, token, token_text, old_text)
return granted(counter, token)
