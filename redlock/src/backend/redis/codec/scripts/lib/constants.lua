-- Reply codes and the constants that describe the server's marker come from scripts.rs. A code includes the call id.
local MICROS_PER_SECOND = 1000000
local MICROS_PER_MILLI = 1000
-- A client's hint for a fencing token is followed up to this far from the server's clock, in microseconds.
local MAX_HINT_SKEW = 1000000
-- 2^53 - 1. Lua counts exactly up to here.
local MAX_COUNTER = 9007199254740991
-- The reply of PTTL for a key that never expires.
local NO_EXPIRY = -1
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
-- A wait queue is a sorted string of entries: a ticket, the entry's end in milliseconds, and its state.
local ENTRY_LENGTH = 38
local ENTRY_FORMAT = '%s%013.0f%s'
local ENTRY_WAITING = '?'
local ENTRY_GRANTED = '!'
-- An overflow list is a sorted string of tickets. It expires this long after its last change.
local OVERFLOW_MILLIS = 60000
-- A shared key has a header line, and a line for each reader: owner, end in milliseconds, description.
local READER_LINE = '\n([^ \n]*) (%d+) ([^\n]*)'
local MAX_SHARED_LENGTH = 131072
