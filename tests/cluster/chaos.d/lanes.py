"""Runs formations side by side. Most of a formation under faults is waiting, and another one can have the processors meanwhile."""

import concurrent.futures
import contextlib
import os
import pathlib
import threading
import time

# Seconds for which the processors are watched before the next one begins, and how many of them must have been idle.
LOOK = 3
IDLE = 0.4
OVER = threading.Event()


def pause(seconds):
    """Sleeps. Only the first thread hears of Ctrl-C, so this is where the others do, and remove their machines."""
    if OVER.wait(max(0.0, seconds)):
        raise KeyboardInterrupt


def idle_seconds():
    """Processor seconds that a formation could have had."""
    nice, _, idle, waiting_for_disks = map(int, pathlib.Path("/proc/stat").read_text().split()[2:6])
    return (nice + idle + waiting_for_disks) / os.sysconf("SC_CLK_TCK")


def side_by_side(work, seeds, lanes):
    """Yields the result of work(lane, seed) for each seed as it ends; no two run in the same lane at once."""
    waiting, running, has_room = list(seeds), {}, True
    with concurrent.futures.ThreadPoolExecutor(lanes) as threads, contextlib.ExitStack() as at_the_end:
        at_the_end.callback(OVER.set)
        while waiting or running:
            free = set(range(lanes)) - set(running.values())
            if waiting and free and (has_room or not running):
                running[threads.submit(work, min(free), waiting.pop(0))] = min(free)
            before = idle_seconds()
            time.sleep(LOOK)
            has_room = idle_seconds() - before >= IDLE * LOOK
            for ended in [future for future in running if future.done()]:
                del running[ended]
                yield ended.result()
