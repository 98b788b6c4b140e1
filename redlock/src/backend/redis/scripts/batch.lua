-- Runs several operations in order. The script of each operation is available as a function.
--
-- `keys` has the keys of all operations, and `entries` one entry for each. A bare owner token is a release.
-- Other entries are packed: an index into `operations`, the number of its keys, and the arguments.
-- Each operation gets the reply that it would get alone. An error becomes a string and fails no other one.
local keys, entries = ...

local operations = {acquire, extend, raise, inspect, leave, shared, release_shared, release_and_leave}
local pcall, decode, replies, next_key = pcall, cmsgpack.unpack, {}, 1

local function run(number, key_count, ...)
    local operation, first = operations[number], next_key
    next_key = first + key_count
    if operation == acquire or operation == inspect or operation == shared or operation == leave then
        return pcall(operation, keys[first], keys[first + 1], keys[first + 2], ...)
    elseif operation == release_and_leave then
        return pcall(operation, keys[first], keys[first + 1], keys[first + 2], keys[first + 3], ...)
    end
    return pcall(operation, keys[first], keys[first + 1], ...)
end

for index = 1, #entries do
    local entry, _, reply = entries[index]
    if #entry == OWNER_LENGTH then
        _, reply = pcall(release, keys[next_key], entry)
        next_key = next_key + 1
    else
        _, reply = run(decode(entry))
    end
    if reply ~= now then reply = reply.err or reply end
    replies[index] = reply
end
return replies
