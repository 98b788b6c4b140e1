#!/bin/sh
# A job that every replica tries to start, and that may start once in two seconds.
redlock run --once-per 2s -E 0 job -- redlock-chaos hold job -- sleep 0.1
sleep 0.3
