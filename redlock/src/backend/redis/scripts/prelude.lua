-- Definitions that all scripts share. A script is sent with only those that it uses.
-- Reply codes and the constants that describe the server's marker come from scripts.rs.

local MICROS_PER_SECOND = 1000000
local MICROS_PER_MILLI = 1000
-- A client's hint for a fencing token is followed up to this far from the server's clock, in microseconds.
local MAX_HINT_SKEW = 1000000
-- 2^53 - 1. Lua counts exactly up to here.
local MAX_COUNTER = 9007199254740991
-- The reply of PTTL for a key that never expires.
local NO_EXPIRY = -1
-- The length of an owner token.
local OWNER_LENGTH = 40
-- A tombstone is a fixed prefix, followed by the start of the revoked owner's token.
local TOMBSTONE_PREFIX = '7265766f6b65'
local TOMBSTONE_PREFIX_LENGTH = 12
-- Replies truncate stored values, because other clients may have written long ones.
local MAX_HOLDER_LENGTH = 64
local MAX_DESCRIPTION_LENGTH = 2000
-- The two forms of a stored counter: followed by its owner's description, or alone.
local DESCRIBED_COUNTER = '^(%d+) '
local BARE_COUNTER = '^%d+$'
-- A wait queue is a sorted string of entries: a ticket, the entry's end in milliseconds, and its state.
local ENTRY_LENGTH = 38
local ENTRY_FORMAT = '%s%013.0f%s'
local ENTRY_WAITING = '?'
local ENTRY_GRANTED = '!'
-- A shared key has a header line, and a line for each reader: owner, end in milliseconds, description.
local READER_LINE = '\n((%x+) (%d+) ([^\n]*))'
local MAX_SHARED_LENGTH = 131072

local call = redis.call

local time = call('TIME')
-- The server's clock in microseconds.
local now = time[1] * MICROS_PER_SECOND + time[2]

-- The stored marker (nil without the restart guard), and the error reply if it cannot be read.
local marker = MARKER and redis.pcall('GET', MARKER_KEY)
local marker_error = marker ~= MARKER and type(marker) == 'table' and marker

-- Builds the reply for a name that another owner holds.
local function held(key, holder)
    return {HELD, now, call('PTTL', key), string.sub(holder, 1, MAX_HOLDER_LENGTH)}
end

-- Builds the reply for a grant. The counter is left out if it is the one that the client asked for.
local function granted(counter, token)
    if counter == token then return now end
    return {DONE, now, counter}
end

-- Gives `owner` the name for at least `ttl` milliseconds. `holder` is the current value of the key.
local function set_owner(key, holder, owner, ttl)
    if not holder then
        call('SET', key, owner, 'PX', ttl)
        return
    end
    local left = 0
    left = call('PTTL', key) -- safeguard: never_shorten
    if left ~= NO_EXPIRY and left < tonumber(ttl) then call('PEXPIRE', key, ttl) end
end

-- Returns the fencing counter (0 if there is none) and its stored text, or nothing if the text is invalid.
local function read_counter(counter_key)
    local text = call('GET', counter_key) or '0'
    local digits = string.match(text, DESCRIBED_COUNTER) or string.match(text, BARE_COUNTER)
    local counter = digits and digits + 0
    if counter and counter <= MAX_COUNTER then return counter, text end
end

-- Builds the reply for a counter that this library did not write.
local function invalid_counter(counter_key)
    local message = 'WRONGTYPE the fencing counter is not an integer below 2^53; delete '
    return redis.error_reply(message .. counter_key)
end

-- Stores `counter` for at least `keep` milliseconds. `token_text` is the client's text for `token`.
-- If that has no description of the owner, the one in `old_text` stays.
local function write_counter(counter_key, counter, keep, token, token_text, old_text)
    local text = token_text
    if counter ~= token or not string.find(token_text, ' ', 1, true) then
        local description = string.match(token_text, ' .*') or string.match(old_text, ' .*') or ''
        -- An implicit conversion would round large numbers.
        text = string.format('%.0f', counter) .. description
    end
    local is_ahead = counter > now + MAX_HINT_SKEW
    -- A counter that is ahead of the clock is kept until every accepted hint gives a greater one.
    if is_ahead then keep = keep + math.ceil((counter - now) / MICROS_PER_MILLI) end
    call('SET', counter_key, text, 'PX', keep)
    -- A node that loses its data has to start above the highest such counter of the other nodes.
    if is_ahead and MARKER and counter > tonumber(call('GET', TOP_KEY) or 0) then
        call('SET', TOP_KEY, counter)
    end
end

-- Returns the wait queue in a reply of GET. Any other value counts as an empty queue.
local function valid_queue(value)
    local is_valid = type(value) == 'string' and #value % ENTRY_LENGTH == 0
    return is_valid and #value <= MAX_ENTRIES * ENTRY_LENGTH and value or ''
end

-- Returns the milliseconds that the entry at position `at` has left, or nothing if it has expired.
-- An end that is too far ahead was written before the clock was set back.
local function entry_millis(queue, at)
    local ends = tonumber(string.sub(queue, at + TICKET_LENGTH, at + ENTRY_LENGTH - 2)) or 0
    local millis = ends - math.floor(now / MICROS_PER_MILLI)
    if millis > 0 and millis <= MAX_ENTRY_MILLIS then return millis end
end

-- Splits a queue into the entries before and after `ticket`, and says whether it has an entry for it.
local function split_queue(queue, ticket)
    local at = string.find(queue, ticket, 1, true)
    if at then return string.sub(queue, 1, at - 1), string.sub(queue, at + ENTRY_LENGTH), true end
    local cut = #queue
    while cut > 0 and string.sub(queue, cut - ENTRY_LENGTH + 1, cut - ENTRY_LENGTH + TICKET_LENGTH) > ticket do
        cut = cut - ENTRY_LENGTH
    end
    return string.sub(queue, 1, cut), string.sub(queue, cut + 1), false
end

-- Finds the last live entry. Returns the entries up to it, its ticket, and its remaining milliseconds.
local function last_live_entry(queue)
    for at = #queue - ENTRY_LENGTH + 1, 1, -ENTRY_LENGTH do
        local millis = entry_millis(queue, at)
        if millis then
            return string.sub(queue, 1, at + ENTRY_LENGTH - 1), string.sub(queue, at, at + TICKET_LENGTH - 1), millis
        end
    end
    return ''
end

-- Builds the reply for a waiter behind the ticket `ahead`. It names none if the `earlier` entries fill the queue.
local function queued(earlier, ahead, millis)
    return {QUEUED, now, millis, #earlier < MAX_ENTRIES * ENTRY_LENGTH and ahead or nil}
end

-- Stores the entry of `ticket` between `earlier` and `later`. A server that is full still sends its refusal.
local function write_entry(queue_key, earlier, ticket, later, ttl, state)
    if #earlier >= MAX_ENTRIES * ENTRY_LENGTH then return end
    local ends = math.floor(now / MICROS_PER_MILLI) + math.min(MAX_ENTRY_MILLIS, ttl)
    local queue = earlier .. string.format(ENTRY_FORMAT, ticket, ends, state) .. later
    redis.pcall('SET', queue_key, string.sub(queue, 1, MAX_ENTRIES * ENTRY_LENGTH), 'PX', MAX_ENTRY_MILLIS)
end

-- Finds the last live entry of a writer. Returns its ticket and its remaining milliseconds.
local function last_live_writer(queue)
    for at = #queue - ENTRY_LENGTH + 1, 1, -ENTRY_LENGTH do
        local ticket = string.sub(queue, at, at + TICKET_LENGTH - 1)
        local millis = string.sub(ticket, -1) ~= 'r' and entry_millis(queue, at)
        if millis then return ticket, millis end
    end
end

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
