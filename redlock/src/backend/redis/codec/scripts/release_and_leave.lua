-- Releases a name, and removes the holder's `ticket` from its wait queue. The reply is that of the release.
local key, queue_key, overflow_key, left_key, owner, ticket = ...

-- include: operations
local reply = release(key, owner)
pcall(leave, queue_key, overflow_key, left_key, ticket)
return reply
