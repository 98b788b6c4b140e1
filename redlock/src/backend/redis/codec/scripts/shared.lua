-- Updates one reader's entry in the key of a shared lock. `action` is one of these:
--   ACQUIRE  adds the entry, unless a writer is ahead of `ticket` in the wait queue.
--            With `keep`, it also takes one fencing token.
--   EXTEND   extends the entry. RESTORE does the same, but also adds a missing entry.
--   RAISE    leaves the entry unchanged, but requires that it exists.
--   REVOKE   replaces the entry with the tombstone `owner`, or adds that tombstone.
-- With `keep`, the fencing counter ends up at `token` or higher. For ACQUIRE, `token` is only a
-- hint.
local key, counter_key, queue_key, action, owner, ttl, deadline, keep, token_text, token, about, ticket = ...

if now > deadline then return {STALE, now} end -- safeguard: stale_deadline
if marker ~= MARKER then return marker_error or {UNMARKED, now} end -- safeguard: marker_check
if action == ACQUIRE and not FLOOR then
    -- Refuse even if there are other readers, because they may have been restored after the server
    -- lost a writer's lock.
    local left = QUARANTINE_END - now
    if left <= 0 then left = LATEST_ADMISSION - now end
    return {QUARANTINED, now, left > 0 and math.ceil(left / MICROS_PER_MILLI) or NO_EXPIRY}
end

local ends = (now - now % MICROS_PER_MILLI) / MICROS_PER_MILLI + ttl
local queue = action == ACQUIRE and redis.pcall('GET', queue_key)
local counter = token
if action == ACQUIRE and keep then
    local min, max = now - MAX_HINT_SKEW, now + MAX_HINT_SKEW
    if counter < min then counter = min elseif counter > max then counter = max end
    if counter <= FLOOR then counter = FLOOR + 1 end
end

-- Fast path for the first reader, as in acquire.lua.
if action == ACQUIRE and not queue and (not keep or (counter == token and token <= now + MAX_HINT_SKEW)) then
    -- Format the expiry as two integers. Formatting a float is slow, and a single integer would
    -- overflow on a 32-bit server.
    local ends_text = string.format('%d%06d', math.floor(ends / 1000000), ends % 1000000)
    local value = SHARED_HEADER .. owner .. ' ' .. ends_text .. ' ' .. (about or '') .. '\n'
    if call('SET', key, value, 'NX', 'PXAT', ends_text) then
        -- Like lib/token.lua, but tries BARE_COUNTER first, because readers store bare counters.
        -- The other order makes a lock cycle 3 % slower.
        local replaced = keep and redis.pcall('SET', counter_key, token_text, 'PX', keep, 'GET')
        if not replaced then return success end
        if not replaced.err then
            local digits = string.match(replaced, BARE_COUNTER) or string.match(replaced, DESCRIBED_COUNTER)
            if digits and digits + 0 < token then return success end
            call('SET', counter_key, replaced)
        end
        call('DEL', key)
    end
end

-- include: lib/holder.lua
-- include: lib/counter.lua
-- include: lib/queue.lua
-- include: lib/readers.lua
local value = call('GET', key) or SHARED_HEADER
local has_writer = string.sub(value, 1, SHARED_HEADER_LENGTH) ~= SHARED_HEADER
local start = action == REVOKE and string.sub(owner, TOMBSTONE_PREFIX_LENGTH + 1) or owner
local tombstone = string.sub(TOMBSTONE_PREFIX .. start, 1, OWNER_LENGTH)
local entries = has_writer and SHARED_HEADER or value
local others, count, latest, own, own_ends, own_about = read_readers(key, entries, start, tombstone)
local is_new = action == ACQUIRE and not own
local is_refused = is_new and count >= MAX_READERS
if has_writer then is_refused = true end -- safeguard: reader_exclusion

if is_new then
    local before, later, has_entry = valid_queue(queue)
    if ticket then before, later, has_entry = split_queue(before, ticket) end
    local earlier = last_live_entry(before)
    local ahead, millis = last_live_writer(earlier)
    local refusal = ahead and queued(earlier, ahead, millis) or is_refused and held(key, value)
    local state = refusal and ENTRY_WAITING or has_entry and ENTRY_GRANTED
    if ticket and state then write_entry(queue_key, earlier, ticket, later, ttl, state) end
    if refusal then return refusal end
end
if is_refused then return held(key, value) end
if own == tombstone and action ~= REVOKE then return held(key, tombstone) end
if not own and (action == EXTEND or action == RAISE) then return {MISSING, now} end

local writers_text
if keep then
    local old, old_text = read_counter(counter_key)
    if not old then return invalid_counter(counter_key) end
    -- Only writers store a description with the counter. Keep that text, so that every earlier
    -- reader can see that a writer came after it.
    local is_renewal = action == EXTEND or action == RESTORE
    writers_text = is_renewal and old > token and string.match(old_text, DESCRIBED_COUNTER) and old_text
    counter = math.max(counter, is_new and old + 1 or old)
    if action == ACQUIRE and own and old > 0 then counter = old end
    if counter > MAX_COUNTER then return {EXHAUSTED, now} end
end
if action ~= RAISE then
    ends = math.max(ends, own_ends or 0)
    about = about or action ~= REVOKE and own_about or ''
    others = others .. owner .. string.format(' %.0f ', ends) .. about .. '\n'
    ends = math.max(ends, latest) -- safeguard: reader_expiry
    write_readers(key, others, ends, own)
end
if not keep then return success end
-- The counter must outlast every reader, not only this one.
write_counter(counter_key, counter, math.max(keep + 0, call('PTTL', counter_key)), token, token_text, writers_text or '')
if writers_text then return {AFTER_WRITER, now, counter} end
return granted(counter, token)
