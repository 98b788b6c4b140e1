-- Replaces the marker if it is still `expected` (empty: there is none), but not before `not_before`.
-- The quarantine runs from `born` to `till`. If both are empty, it starts now and takes `lasts` microseconds.
local marker_key, unused_key, expected, head, born, till, lasts, floor, tail, not_before = ...

-- A full server accepts a deletion, and then lets the script go on writing. Without this, it could renew no
-- lock after its ids have changed.
call('DEL', unused_key)
if (call('GET', marker_key) or '') ~= expected then return {UNMARKED, now} end
if not_before ~= '' and now < tonumber(not_before) then return {QUARANTINED, now} end
if born == '' then
    born = string.format('%.0f', now)
    till = string.format('%.0f', now + lasts)
end
call('SET', marker_key, table.concat({head, born, till, floor, tail}, ' '))
return {DONE, now}
