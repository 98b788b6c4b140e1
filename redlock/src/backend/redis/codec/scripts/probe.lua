-- Checks that the marker is unchanged since the connection was set up.
-- Returns an upper bound of all fencing counters on this server.
if (call('GET', MARKER_KEY) or '') ~= STORED then return {UNMARKED, now} end
local highest = tonumber(call('GET', TOP_KEY) or 0)
return {DONE, now, math.min(MAX_COUNTER, math.max(FLOOR or 0, now + MAX_HINT_SKEW, highest))}
