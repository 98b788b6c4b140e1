-- Runs many operations in their order. KEYS are the keys of all. Each of ARGV is one operation: the owner's 40 characters alone are a
-- release, and all others are packed: their number, whether a counter's key follows that of the name, and what they work with. The answers
-- are those of the operations alone, but for a failed command, whose error is a text here. So one can fail and the others do not.
local keys, arguments, next_key = KEYS, ARGV, 1
local function run(number, has_counter, owner, ttl, deadline, keep, stored, token, span, restore)
    local key, counter_key = keys[next_key], keys[next_key + 1]
    next_key = next_key + (has_counter and 2 or 1)
    if number == 4 then
        --> release
    elseif number == 1 then
        --> acquire
    elseif number == 2 then
        --> extend
    elseif number == 3 then
        --> raise
    else
        --> inspect
    end
end
local pcall, unpack, answers = pcall, cmsgpack.unpack, {}
for index = 1, #arguments do
    local argument, _, answer = arguments[index]
    if #argument == 40 then
        _, answer = pcall(run, 4, false, argument)
    else
        _, answer = pcall(run, unpack(argument))
    end
    if answer ~= now then answer = answer.err or answer end
    answers[index] = answer
end
return answers
