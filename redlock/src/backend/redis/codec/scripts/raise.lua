-- Raises a lock's fencing counter to at least `token`, if `owner` holds the lock.
local key, counter_key, owner, _, deadline, keep, token_text, token = ...

if now > deadline then return {STALE, now} end -- safeguard: stale_deadline
if marker ~= MARKER then return marker_error or {UNMARKED, now} end -- safeguard: marker_check
-- include: lib/holder.lua
-- include: lib/counter.lua
local holder = call('GET', key)
if not holder then return {MISSING, now} end
if holder ~= owner then return held(key, holder) end

local old, old_text = read_counter(counter_key)
if not old then return invalid_counter(counter_key) end
local counter = math.max(old, token)
write_counter(counter_key, counter, keep, token, token_text, old_text)
return granted(counter, token)
