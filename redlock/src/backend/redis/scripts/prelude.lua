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
local TOMBSTONE_PREFIX_LENGTH = 12
-- Replies truncate stored values, because other clients may have written long ones.
local MAX_HOLDER_LENGTH = 64
local MAX_DESCRIPTION_LENGTH = 2000
-- The two forms of a stored counter: followed by its owner's description, or alone.
local DESCRIBED_COUNTER = '^(%d+) '
local BARE_COUNTER = '^%d+$'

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
    local message = 'WRONGTYPE the fencing counter is no whole number below 2^53; delete '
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
