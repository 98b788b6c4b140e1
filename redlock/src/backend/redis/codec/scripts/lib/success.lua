-- The reply for a plain success. Returning an array makes a lock cycle 5 % slower, so the call id
-- and the clock are combined into one number if they fit.
local success = now > base and now - base < ID_STEP and id + (now - base) or {DONE, now}
