-- The reply for a plain success. An array costs a cycle 5 % more, so the id and the clock share one number if they fit.
local success = now > base and now - base < ID_STEP and id + (now - base) or {DONE, now}
