-- Builds the reply for a lock that another owner holds.
local function held(key, holder)
    return {HELD, now, call('PTTL', key), string.sub(holder, 1, MAX_HOLDER_LENGTH)}
end

-- Gives `owner` the lock for at least `ttl` milliseconds. `holder` is the current value of the key.
local function set_owner(key, holder, owner, ttl)
    if not holder then
        call('SET', key, owner, 'PX', ttl)
        return
    end
    local left = 0
    left = call('PTTL', key) -- safeguard: never_shorten
    if left ~= NO_EXPIRY and left < tonumber(ttl) then call('PEXPIRE', key, ttl) end
end
