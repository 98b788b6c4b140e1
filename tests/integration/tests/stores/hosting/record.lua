-- Runs `script`, whose text is SOURCE, and appends its calls and its result to the list `runs` in
-- database 1. Each element is one line of Lua, for replay.lua.
local function escape(character) return string.format('\\%03d', string.byte(character)) end

local function literal(value)
    if type(value) == 'string' then return '"' .. string.gsub(value, '[%c"\\\128-\255]', escape) .. '"' end
    if type(value) == 'number' then return string.format(value % 1 == 0 and '%.0f' or '%.17g', value) end
    if type(value) ~= 'table' then return tostring(value) end
    local fields = {}
    for key, field in pairs(value) do fields[#fields + 1] = '[' .. literal(key) .. ']=' .. literal(field) end
    return '{' .. table.concat(fields, ',') .. '}'
end

local function pack(...) return {n = select('#', ...), ...} end

local function conclude(outcome)
    if not outcome[1] then error(outcome[2], 0) end
    return unpack(outcome, 2, outcome.n)
end

local calls = {}
local function recorded(library, names)
    local copy = {}
    for _, name in ipairs(names) do
        copy[name] = type(library[name]) ~= 'function' and library[name] or function(...)
            local outcome = pack(pcall(library[name], ...))
            calls[#calls + 1] = {name = name, arguments = pack(...), outcome = outcome}
            return conclude(outcome)
        end
    end
    return copy
end

local names = {'call', 'pcall', 'error_reply', 'acl_check_cmd', 'set_repl', 'REPL_ALL', 'REPL_AOF', 'REPL_NONE'}
local outcome = pack(pcall(script, recorded(redis, names), recorded(cmsgpack, {'pack', 'unpack'})))

local run = {hash = redis.sha1hex(SOURCE), keys = KEYS, argv = ARGV, calls = calls, outcome = outcome}
redis.call('SELECT', 1)
-- A full server accepts a deletion, and then lets the script go on writing.
redis.call('DEL', 'nothing')
if redis.call('SADD', 'hashes', run.hash) == 1 then run.source = SOURCE end
redis.call('RPUSH', 'runs', literal(run))
return conclude(outcome)
