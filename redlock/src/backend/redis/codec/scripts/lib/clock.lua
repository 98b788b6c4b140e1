local time = call('TIME')
-- The server's clock in microseconds.
local now = time[1] * MICROS_PER_SECOND + time[2]
