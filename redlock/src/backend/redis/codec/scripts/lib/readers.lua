-- Separates the caller's entry from the other live entries of a shared key. The caller's entry is
-- the one whose owner is `tombstone` or begins with `start`.
-- Returns the latest expiry of all entries; the key's value with only the other entries, their
-- number and their latest expiry; and the owner, expiry and description of the caller's entry.
-- Pattern matching and creating strings are slow, so this only parses the expiry of the other
-- entries, and copies adjacent entries in one piece.
local function split_readers(value, start, tombstone)
    local find, match, sub = string.find, string.match, string.sub
    local millis = math.floor(now / MICROS_PER_MILLI)
    if sub(value, -1) ~= '\n' then value = value .. '\n' end

    -- An entry's position is the index of the line break before it.
    local own_at = find(value, '\n' .. start, 1, true)
    local tombstone_at = tombstone and find(value, '\n' .. tombstone, 1, true)
    local at = SHARED_HEADER_LENGTH

    local last, count, latest = 0, 0, 0
    local own, own_ends, own_about
    local kept, keep_from = {}, 1
    while at < #value do
        local next_at = find(value, '\n', at + 1, true)
        -- The first pattern is a shortcut for an owner of the usual length. A line without an
        -- expiry counts as expired.
        local digits = match(value, '^ (%d+) ', at + OWNER_LENGTH + 1) or match(value, '^\n[^ \n]* (%d+) ', at)
        local ends = (digits or 0) + 0
        if ends > last then last = ends end

        if ends >= millis and at ~= own_at and at ~= tombstone_at then
            count = count + 1
            if ends > latest then latest = ends end
        else
            kept[#kept + 1] = sub(value, keep_from, at)
            keep_from = next_at + 1
            if ends >= millis then own, own_ends, own_about = match(sub(value, at, next_at), READER_LINE) end
        end
        at = next_at
    end

    if kept[1] then value = table.concat(kept) .. sub(value, keep_from) end
    return last, value, count, latest, own, own_ends and own_ends + 0, own_about
end

-- Returns how many milliseconds this server's clock is ahead of the clock that wrote a shared key.
-- The key was set to expire at `last`, but MIGRATE and RESTORE preserve its remaining TTL rather
-- than that absolute time.
local function clock_shift(key, last)
    local left = call('PTTL', key)
    local earliest = math.floor(now / MICROS_PER_MILLI) + left
    if left < 0 or earliest == last then return 0 end
    -- Before Redis 7.2 the clock advances during a script, so the expiry is known only within two
    -- bounds.
    local after = call('TIME')
    local latest = after[1] * 1000 + math.floor(after[2] / MICROS_PER_MILLI) + left
    return earliest <= last and last <= latest and 0 or latest - last
end

-- Like `split_readers`, but first converts the entries' expiry times to this server's clock.
-- Returns the same values except the first.
local function read_readers(key, value, start, tombstone)
    local last, others, count, latest, own, own_ends, own_about = split_readers(value, start, tombstone)
    local shift = 0
    if last > 0 then shift = clock_shift(key, last) end -- safeguard: reader_clock_shift
    if shift == 0 then return others, count, latest, own, own_ends, own_about end
    local function shifted(owner, ends, about)
        return string.format('\n%s %.0f ', owner, math.max(0, ends + shift)) .. about
    end
    return select(2, split_readers((string.gsub(value, READER_LINE, shifted)), start, tombstone))
end

-- Stores the value of a shared key, which expires with its `latest` entry.
local function write_readers(key, value, latest, had_entry)
    local ends = string.format('%.0f', latest)
    if had_entry then
        if not redis.pcall('SET', key, value, 'PXAT', ends).err then return end
        -- A server that is out of memory still accepts PEXPIRE, and then allows the script's later
        -- writes. This lets readers renew and release on such a server.
        local left = math.max(call('PTTL', key), latest - math.floor(now / MICROS_PER_MILLI))
        call('PEXPIRE', key, string.format('%.0f', left + 1))
    end
    call('SET', key, value, 'PXAT', ends)
end
