#!/bin/sh
# A job that every replica tries to start, and that may start once in four seconds.
redlock run --once-per 4s -E 0 job -- redlock-chaos hold job -- sleep 0.1
sleep 0.3
