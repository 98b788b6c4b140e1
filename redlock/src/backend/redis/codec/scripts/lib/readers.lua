-- Splits the live entries of a shared key. The own one is `tombstone`, or has an owner that begins with `start`.
-- Returns the latest end of all entries, the lines of the others, their latest end, and owner, end and
-- description of the own one.
local function split_readers(value, start, tombstone)
    local last, others, latest, millis = 0, {}, 0, math.floor(now / MICROS_PER_MILLI)
    local own, own_ends, own_about
    local at = string.find(value, '\n' .. start, 1, true)
    local wanted = at and string.sub(value, at + 1, at + OWNER_LENGTH)
    for line, owner, ends_text, about in string.gmatch(value, READER_LINE) do
        local ends = ends_text + 0
        if ends > last then last = ends end
        if ends >= millis and (owner == wanted or owner == tombstone) then
            own, own_ends, own_about = owner, ends, about
        elseif ends >= millis then
            others[#others + 1] = line
            if ends > latest then latest = ends end
        end
    end
    return last, others, latest, own, own_ends, own_about
end

-- Returns the milliseconds by which this server's clock is ahead of the one that wrote a shared key.
-- The key was written to expire at `last`. MIGRATE and RESTORE keep its remaining time, not that instant.
local function clock_shift(key, last)
    local left = call('PTTL', key)
    local earliest = math.floor(now / MICROS_PER_MILLI) + left
    if left < 0 or earliest == last then return 0 end
    -- Before Redis 7.2 the clock advances during a script, so the expiry is known only within two bounds.
    local after = call('TIME')
    local latest = after[1] * 1000 + math.floor(after[2] / MICROS_PER_MILLI) + left
    return earliest <= last and last <= latest and 0 or latest - last
end

-- Splits the entries of `key` as `split_readers` does, with their ends on this server's clock.
local function read_readers(key, value, start, tombstone)
    local last, others, latest, own, own_ends, own_about = split_readers(value, start, tombstone)
    local shift = 0
    if last > 0 then shift = clock_shift(key, last) end -- safeguard: reader_clock_shift
    if shift == 0 then return others, latest, own, own_ends, own_about end
    local function shifted(_, owner, ends, about)
        return string.format('\n%s %.0f ', owner, math.max(0, ends + shift)) .. about
    end
    return select(2, split_readers((string.gsub(value, READER_LINE, shifted)), start, tombstone))
end

-- Says whether a shared key is certain to be full of other readers. It reads only their ends, so a refusal is cheap.
local function has_no_room(key, value, owner, tombstone)
    local find, sub, count, at = string.find, string.sub, 0, SHARED_HEADER_LENGTH
    if #value < MAX_READERS * MIN_READER_LENGTH then return false end
    local millis, last = math.floor(now / MICROS_PER_MILLI), 0
    local starts = {}
    while at and at < #value do
        count = count + 1
        starts[count] = at + OWNER_LENGTH + 2
        at = find(value, '\n', at + 1, true)
    end
    if count < MAX_READERS or find(value, '\n' .. owner, 1, true) or find(value, '\n' .. tombstone, 1, true) then
        return false
    end
    for index = 1, count do
        local ends = tonumber(sub(value, starts[index], starts[index] + END_DIGITS)) or 0
        if ends < millis then count = count - 1 elseif ends > last then last = ends end
    end
    return count >= MAX_READERS and clock_shift(key, last) == 0
end

-- Stores the lines of a shared key, which expires with its `latest` entry.
local function write_readers(key, lines, latest, had_entry)
    local value, ends = SHARED_HEADER .. table.concat(lines, '\n') .. '\n', string.format('%.0f', latest)
    if had_entry then
        if not redis.pcall('SET', key, value, 'PXAT', ends).err then return end
        -- A full server accepts this write, and then lets the script go on. So readers can renew and release.
        call('PEXPIRE', key, math.max(call('PTTL', key), latest - math.floor(now / MICROS_PER_MILLI)) + 1)
    end
    call('SET', key, value, 'PXAT', ends)
end
