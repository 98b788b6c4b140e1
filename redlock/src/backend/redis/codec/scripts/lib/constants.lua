-- Reply codes and the constants that describe the server's marker come from scripts.rs. Each reply
-- code already includes the call id.
local MICROS_PER_SECOND = 1000000
local MICROS_PER_MILLI = 1000
-- How far a client's hint for a fencing token may be from the server's clock, in microseconds.
-- Hints beyond that are clamped.
local MAX_HINT_SKEW = 1000000
-- 2^53 - 1. Lua represents integers exactly up to this value.
local MAX_COUNTER = 9007199254740991
-- The reply of PTTL for a key that never expires.
local NO_EXPIRY = -1
-- The shortest run of a batch for which commands with many keys are cheaper than single ones.
local MIN_BULK = 8
-- The length of an owner token.
local OWNER_LENGTH = 40
-- A tombstone is a fixed prefix, followed by the start of the revoked owner's token.
local TOMBSTONE_PREFIX = '7265766f6b65'
local TOMBSTONE_PREFIX_LENGTH = 12
-- Replies truncate stored values, because other clients may have written long ones.
local MAX_HOLDER_LENGTH = 64
local MAX_DESCRIPTION_LENGTH = 2000
-- The two forms of a stored counter: followed by its owner's description, or alone.
local DESCRIBED_COUNTER = '^(%d+) '
local BARE_COUNTER = '^%d+$'
-- A wait queue is a string of sorted, fixed-length entries. Each has a ticket, an expiry time in
-- milliseconds, and a state.
local ENTRY_LENGTH = 38
local ENTRY_FORMAT = '%s%013.0f%s'
local ENTRY_WAITING = '?'
local ENTRY_GRANTED = '!'
-- An overflow list is a sorted string of tickets. It expires this long after its last change.
local OVERFLOW_MILLIS = 60000
-- A shared key has a header line, and a line for each reader: owner, expiry time in milliseconds,
-- description.
local READER_LINE = '\n([^ \n]*) (%d+) ([^\n]*)'
local MAX_SHARED_LENGTH = 131072
