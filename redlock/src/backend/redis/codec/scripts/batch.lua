-- Runs several operations in order. Each has the same reply and the same effect as its own script.
-- An error is returned as a string, and does not affect the other operations. connection/batch.rs
-- describes the arguments.
local keys, values = ...

local pcall, decode = pcall, cmsgpack.unpack
local batch_id, runs, ttl, keep, span, has_tickets, details_length, deadline, first, last, writes_in_bulk = decode(values[#values])

-- The batch's reply carries the call id, so the individual operations leave it out.
local id, success = 0, now

-- Run the guards of acquire.lua once, with the earliest deadline and the whole range of tokens. If
-- they pass, they would pass for every row.
local may_grant = ttl and now <= deadline and marker == MARKER and FLOOR and first > FLOOR
may_grant = may_grant and first >= now - MAX_HINT_SKEW and last <= now + MAX_HINT_SKEW

-- The fast path of acquire.lua, which is only created if the guards have passed. Returns nothing if
-- the full script has to run instead.
local grant
if may_grant then
    local function fast_path(key, counter_key, queue_key, owner, token_text)
        if has_tickets and redis.pcall('GET', queue_key) then return end
        if not call('SET', key, owner, 'NX', 'PX', ttl) then return end
        -- include: lib/token.lua
    end
    grant = fast_path
end

-- Releases `count` locks with one DEL, if each is held by its expected owner. Returns true if it
-- did.
local function free_all(key_at, value_at, count)
    local unpack = table.unpack or unpack
    local last_at, holders = key_at + count - 1, false
    if count >= MIN_BULK then
        -- include: lib/permissions.lua
        holders = may_run('MGET', keys[key_at]) and call('MGET', unpack(keys, key_at, last_at))
    end

    for offset = 0, count - 1 do
        local holder = holders and holders[offset + 1] or call('GET', keys[key_at + offset])
        if holder ~= values[value_at + offset] then return end
    end
    return call('DEL', unpack(keys, key_at, last_at)) == count
end

-- Returns the operations' scripts as functions. Most batches do not need them, so they are created
-- on first use.
local scripts
local function load_scripts()
    if scripts then return scripts end
    -- include: operations
    local numbered = {acquire, extend, raise, inspect, leave, shared, release_shared, release_and_leave}

    -- Runs a decoded entry. Returns the number of its keys, and the results of pcall.
    local function run_entry(at, number, key_count, ...)
        local operation = numbered[number]
        if operation == acquire or operation == inspect or operation == shared or operation == leave then
            return key_count, pcall(operation, keys[at], keys[at + 1], keys[at + 2], ...)
        elseif operation == release_and_leave then
            return key_count, pcall(operation, keys[at], keys[at + 1], keys[at + 2], keys[at + 3], ...)
        end
        return key_count, pcall(operation, keys[at], keys[at + 1], ...)
    end
    scripts = {acquire = acquire, release = release, run_entry = run_entry}
    return scripts
end

-- `replies` only collects the replies that are not a plain success.
local replies, done, rows, key_at, value_at = {}, 0, 0, 1, 1
for run = 1, #runs, 2 do
    local kind, count = runs[run], runs[run + 1]
    if kind == RUN_OF_ROWS then
        local width, granted_rows = has_tickets and 3 or 2, false
        if writes_in_bulk and may_grant and count >= MIN_BULK then
            -- include: lib/bulk.lua
            local has_returned, granted = pcall(grant_all)
            granted_rows = has_returned and granted
        end

        for index = done + 1, done + count do
            if not (granted_rows and granted_rows[index]) then
                local key, counter_key, queue_key = keys[key_at], keys[key_at + 1], keys[key_at + 2]
                local owner, text = values[value_at], values[value_at + 1]
                local _, reply
                if grant then _, reply = pcall(grant, key, counter_key, queue_key, owner, text) end
                if not reply then
                    local details = string.sub(values[#values - 1], rows * details_length + 1, (rows + 1) * details_length)
                    local acquire, ends, token, ticket = load_scripts().acquire, decode(details)
                    _, reply = pcall(acquire, key, counter_key, queue_key, owner, ttl, ends, keep, text, token, span, ticket)
                end
                if reply ~= success then replies[index] = reply.err or reply end
            end
            rows, key_at, value_at = rows + 1, key_at + width, value_at + 2
        end
    elseif kind == RUN_OF_RELEASES then
        local _, are_freed = pcall(free_all, key_at, value_at, count)
        if are_freed ~= true then
            for offset = 0, count - 1 do
                local _, reply = pcall(load_scripts().release, keys[key_at + offset], values[value_at + offset])
                if reply ~= success then replies[done + 1 + offset] = reply.err or reply end
            end
        end
        key_at, value_at = key_at + count, value_at + count
    else
        local run_entry = load_scripts().run_entry
        for index = done + 1, done + count do
            local key_count, _, reply = run_entry(key_at, decode(values[value_at]))
            if reply ~= success then replies[index] = reply.err or reply end
            key_at, value_at = key_at + key_count, value_at + 1
        end
    end
    done = done + count
end

if not next(replies) then return {batch_id + ALL_DONE, now, done} end
for index = 1, done do replies[index] = replies[index] or success end
return {batch_id + DONE, replies}
