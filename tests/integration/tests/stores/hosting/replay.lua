-- Repeats the runs of record.lua from standard input in Lua 5.4. Each call gets the reply that
-- Redis gave. Fails unless the calls and the result are the same. Prints each line of the scripts
-- that was run.
assert(_VERSION == 'Lua 5.4')

local function describe(value)
    if type(value) ~= 'table' then return type(value) == 'string' and string.format('%q', value) or tostring(value) end
    local fields = {}
    for key, field in pairs(value) do fields[#fields + 1] = key .. ' = ' .. describe(field) end
    table.sort(fields)
    return '{' .. table.concat(fields, ', ') .. '}'
end

-- Servers format the float 1.0 as 1 in a command. Dragonfly does not do so in a reply.
local function is_same(found, expected, is_reply)
    if type(found) ~= 'table' or type(expected) ~= 'table' then
        return found == expected and not (is_reply and math.type(found) == 'float')
    end
    for key in pairs(found) do if expected[key] == nil then return false end end
    for key, field in pairs(expected) do if not is_same(found[key], field, is_reply) then return false end end
    return true
end

local run, called, difference, lines
local function compare(found, expected, is_reply)
    if not difference and not is_same(found, expected, is_reply) then
        difference = 'Lua 5.4: ' .. describe(found) .. '\nLua 5.1: ' .. describe(expected)
    end
end

local function replayed(library)
    return setmetatable(library, {__index = function(_, name)
        return function(...)
            called = called + 1
            local call = run.calls[called] or {}
            compare({name, table.pack(...)}, {call.name, call.arguments})
            if not call.outcome[1] then error(call.outcome[2], 0) end
            return table.unpack(call.outcome, 2, call.outcome.n)
        end
    end})
end

local globals = {redis = replayed({REPL_NONE = 0, REPL_AOF = 1, REPL_ALL = 3}), cmsgpack = replayed({})}
setmetatable(globals, {__index = function(_, name) return _G[name] or error('no global ' .. name, 2) end})

local function on_line(_, number)
    if debug.getinfo(2, 'S').source == '=script' then lines[number] = true end
end

local scripts = {}
for line in io.lines() do
    run, called = assert(load('return ' .. line))(), 0
    if run.source and not scripts[run.hash] then
        scripts[run.hash] = {source = run.source, main = assert(load(run.source, '=script', 't', globals)), lines = {}}
    end
    local script = scripts[run.hash]
    globals.KEYS, globals.ARGV, lines = run.keys, run.argv, script.lines
    debug.sethook(on_line, 'l')
    local outcome = table.pack(pcall(script.main))
    debug.sethook()
    compare(outcome, run.outcome, true)
    compare({calls = called}, {calls = #run.calls})
    if difference then error(difference .. '\nin this script:\n' .. script.source) end
end

local printed = {}
for _, script in pairs(scripts) do
    local number = 0
    for line in string.gmatch(script.source, '[^\n]*') do
        number = number + 1
        if script.lines[number] and not printed[line] then
            printed[line] = true
            print(line)
        end
    end
end
