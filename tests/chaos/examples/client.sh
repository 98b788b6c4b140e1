#!/bin/sh
# A client in shell. redlock-chaos starts it again whenever it exits.
exec redlock run job -- redlock-chaos hold job -- sleep 0.2
