-- Replaces a lock's owner with its tombstone, or writes the tombstone if the lock is free. The
-- tombstone stays for `ttl` milliseconds, or for the owner's remaining TTL if that is longer.
local key, counter_key, tombstone, ttl, deadline, keep, token_text, token = ...

if now > deadline then return {STALE, now} end -- safeguard: stale_deadline
if marker ~= MARKER then return marker_error or {UNMARKED, now} end -- safeguard: marker_check
-- include: lib/holder.lua
-- include: lib/counter.lua
local holder = call('GET', key)
local revoked = string.sub(tombstone, TOMBSTONE_PREFIX_LENGTH + 1)
local is_other = holder and holder ~= tombstone and string.sub(holder, 1, #revoked) ~= revoked
if is_other then return held(key, holder) end -- safeguard: revoke_seen

local left = holder and call('PTTL', key) or 0
local old, old_text = read_counter(counter_key)
if not old then return invalid_counter(counter_key) end
local counter = math.max(old, token)
call('SET', key, tombstone, 'PX', string.format('%.0f', math.max(left, tonumber(ttl))))
write_counter(counter_key, counter, keep, token, token_text, old_text)
return granted(counter, token)
