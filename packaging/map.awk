# Updates the version script of the shared library. `make header` runs: awk -f map.awk klog.map klog.h klog_store.h
#
# Released version nodes are copied unchanged. Functions that are in none of them go into the node UNRELEASED.
# Increase its number after each release that added functions.
BEGIN { UNRELEASED = "KLOG_0_9" }

FNR == NR {
    if ($1 == UNRELEASED) past_released = 1
    if (past_released) next
    if ($2 == "{") parent = $1
    released[$1] = 1
    print
    next
}

/^[a-z].*klog_[a-z_]+\(/ && !/klog_init/ {
    match($0, /klog_[a-z_]+\(/)
    entry = substr($0, RSTART, RLENGTH - 1) ";"
    if (!(entry in released)) added = added "        " entry "\n"
}

END { if (added) printf "%s {\n    global:\n%s} %s;\n", UNRELEASED, added, parent }
