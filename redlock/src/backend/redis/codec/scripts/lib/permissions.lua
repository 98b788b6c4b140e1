-- Whether the server has this command, and the user may run it now. Unlike a denied call, the
-- question leaves no entry in the ACL LOG. Servers before Redis 7.0 cannot be asked.
local function may_run(...)
    local is_known, is_allowed = pcall(redis.acl_check_cmd, ...)
    return is_known and is_allowed
end
