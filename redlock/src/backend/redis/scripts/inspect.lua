-- Tells who has a name and for how long, and where its fencing counter stands.
--> read_counter
local holder = call('GET', key)
-- A missing key proves nothing after a flush, so the client must learn that the marker has changed.
if not holder and type(STORED) == 'string' and (call('GET', MARKER_KEY) or '') ~= STORED then return {UNMARKED, now} end
if not holder then return {MISSING, now, -1, old} end
local description = string.match(before, ' (.*)') or ''
return {HELD, now, call('PTTL', key), old, string.sub(holder, 1, 64), string.sub(description, 1, 2000)}
