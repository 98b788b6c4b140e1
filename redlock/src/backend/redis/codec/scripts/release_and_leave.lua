-- Releases a lock, and removes the holder's `ticket` from its wait queue. Returns the reply of the
-- release.
local key, queue_key, overflow_key, left_key, owner, ticket = ...

-- include: operations
local reply = release(key, owner)
pcall(leave, queue_key, overflow_key, left_key, ticket)
return reply
