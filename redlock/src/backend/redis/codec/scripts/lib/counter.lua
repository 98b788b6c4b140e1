-- Builds the reply for a grant. The counter is left out if it is the one that the client asked for.
local function granted(counter, token)
    if counter == token then return success end
    return {DONE, now, counter}
end

-- Returns the fencing counter (0 if there is none) and its stored text, or nothing if the text is
-- invalid.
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

-- Stores `counter` for at least `keep` milliseconds. `token_text` is the value that the client
-- prepared for `token`. If it does not include an owner's description, the description in
-- `old_text` is kept.
local function write_counter(counter_key, counter, keep, token, token_text, old_text)
    local text = token_text
    if counter ~= token or not string.find(token_text, ' ', 1, true) then
        local description = string.match(token_text, ' .*') or string.match(old_text, ' .*') or ''
        -- Format explicitly, because Lua's implicit conversion would round large numbers.
        text = string.format('%.0f', counter) .. description
    end
    local is_ahead = counter > now + MAX_HINT_SKEW
    -- If the counter is ahead of the clock, keep it longer, until every accepted hint would give a
    -- greater token.
    if is_ahead then keep = keep + math.ceil((counter - now) / MICROS_PER_MILLI) end
    call('SET', counter_key, text, 'PX', string.format('%.0f', keep))
    -- Track the highest of these counters, because a node that loses its data must restart above
    -- those of all other nodes.
    if is_ahead and MARKER and counter > tonumber(call('GET', TOP_KEY) or 0) then
        call('SET', TOP_KEY, string.format('%.0f', counter))
    end
end
