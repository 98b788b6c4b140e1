-- Goes before a script, and applies a service's restrictions to it. The constants are set above.
if #KEYS == 0 then return redis.error_reply('ERR Lua scripts without any input keys are not supported') end

local function hash_tag(key) return string.match(key, '{(.-)}') or key end
local is_declared = {}
for _, key in ipairs(KEYS) do
    is_declared[key] = true
    if IS_SHARDED and hash_tag(key) ~= hash_tag(KEYS[1]) then
        return redis.error_reply("CROSSSLOT Keys in request don't hash to the same slot")
    end
end

local function restrict(call)
    return function(command, ...)
        if command == FORBIDDEN then error('This Redis command is not allowed from script') end
        local key = command ~= 'INFO' and ...
        if key and not is_declared[key] then error('script tried accessing undeclared key ' .. key) end
        for _, option in ipairs(IS_6_0 and command == 'SET' and {select(3, ...)} or {}) do
            if option == 'PXAT' or option == 'GET' then return call('SET', key, '', 'UNKNOWN') end
        end
        return call(command, ...)
    end
end
local redis = {
    call = restrict(redis.call), pcall = restrict(redis.pcall), error_reply = redis.error_reply,
    set_repl = SET_REPL, REPL_ALL = SET_REPL and redis.REPL_ALL, REPL_NONE = SET_REPL and redis.REPL_NONE,
}
local cmsgpack = FORBIDDEN ~= 'cmsgpack' and cmsgpack
