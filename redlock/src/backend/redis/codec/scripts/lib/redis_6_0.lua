-- Gives Redis 6.0 the options PXAT and GET of SET. The scripts put either one last.
local server = redis

local function clock_millis()
    local time = server.call('TIME')
    return time[1] * 1000 + math.floor(time[2] / 1000)
end

-- Makes a key expire at `ends`, and never earlier. A later expiry would prolong dead readers, because it looks like
-- a move to another clock. So the expiry is set again if the clock has ticked meanwhile.
local function set_until(call, key, value, ends, ...)
    local started = clock_millis()
    local reply = call('SET', key, value, 'PX', string.format('%.0f', math.max(1, ends - started)), ...)
    if not reply or reply.err then return reply end
    for _ = 1, 3 do
        local earlier = started
        started = clock_millis()
        if started == earlier then break else server.call('PEXPIRE', key, string.format('%.0f', math.max(1, ends - started))) end
    end
    return reply
end

local function set_and_get(call, key, ...)
    local replaced = call('GET', key)
    if type(replaced) == 'table' then return replaced end
    local reply = call('SET', key, ...)
    return reply.err and reply or replaced
end

local function with_options(call)
    return function(command, ...)
        local key, value, first, second, third = ...
        if command ~= 'SET' then return call(command, ...) end
        if first == 'PXAT' then return set_until(call, key, value, second) end
        if second == 'PXAT' then return set_until(call, key, value, third, first) end
        if third == 'GET' then return set_and_get(call, key, value, first, second) end
        return call(command, ...)
    end
end

local redis = setmetatable({call = with_options(server.call), pcall = with_options(server.pcall)}, {__index = server})
