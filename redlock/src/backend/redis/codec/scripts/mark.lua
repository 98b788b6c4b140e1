-- Replaces the marker if it still equals `expected` (empty if there is none), but not before the
-- time `not_before`.
-- The quarantine runs from `born` to `till`. If both are empty, it starts now and runs for `lasts`
-- microseconds.
local marker_key, unused_key, expected, head, born, till, lasts, floor, tail, not_before = ...

-- A server that is out of memory still accepts DEL, and then allows the script's later writes.
-- Without this, such a server could not renew any lock after its ids had changed.
call('DEL', unused_key)
if (call('GET', marker_key) or '') ~= expected then return {UNMARKED, now} end
if not_before ~= '' and now < tonumber(not_before) then return {QUARANTINED, now} end
if born == '' then
    born = string.format('%.0f', now)
    till = string.format('%.0f', now + lasts)
end
call('SET', marker_key, table.concat({head, born, till, floor, tail}, ' '))
return {DONE, now}
