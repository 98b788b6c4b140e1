-- Included right after a successful SET NX of `key`. Stores the proposed token, and returns the
-- grant if the old counter was below `first`. Otherwise undoes both writes and falls through to the
-- slow path.
local replaced = redis.pcall('SET', counter_key, token_text, 'PX', keep, 'GET')
if not replaced then return success end
if not replaced.err then
    local digits = string.match(replaced, DESCRIBED_COUNTER) or string.match(replaced, BARE_COUNTER)
    if digits and digits + 0 < first then return success end
    call('SET', counter_key, replaced)
end
call('DEL', key)
