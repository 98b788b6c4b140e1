-- The stored marker (nil without the restart guard), and the error reply if it cannot be read.
local marker = MARKER and redis.pcall('GET', MARKER_KEY)
local marker_error = marker ~= MARKER and type(marker) == 'table' and marker
