#!/usr/bin/env bash
# Runs one case on real file systems: cases.sh NAME [ARG...], in an empty directory. real.rs calls it.
#
# $KLOG is the command and $SYSTEM is tests/c/system.c, compiled. Mounts are made in a private namespace, on images and tmpfs
# of the case's own. Exit status 77 means that the user may not mount, or that a tool is missing.
set -eu
if [ -z "${OWN_MOUNTS:-}" ]; then
    for flags in -m -rm; do
        if unshare $flags true 2>/dev/null; then OWN_MOUNTS=1 exec unshare $flags bash "$0" "$@"; fi
    done
fi
PATH=$PATH:/usr/sbin:/sbin

skip() { echo "needs $1" && exit 77; }
try_mount() { [ -n "${OWN_MOUNTS:-}" ] && mkdir -p "${!#}" && mount "$@"; }
mounted() { try_mount "$@" || skip "the right to mount"; }
ext4() { truncate -s "$1" image && mkfs.ext4 -q -m0 -b4096 image && try_mount -o loop image m; }
c() { timeout 120 "$SYSTEM" "$@"; }
log() { mkdir -p "$1" && seq "$2" | "$KLOG" append "$1" t-0 --create --template %v --config segment.bytes=1048576; }
give_away() { chown -hR 4242:4243 "$1" || skip root; }
fill_blocks() { cat /dev/zero >>m/filler || true; }
fill_inodes() { for ((n = 0; ; n++)); do true >"m/filler$n" || break; done; }

full_disk() { mounted -t tmpfs -o size=8m none m && c full_disk m; }
full_ext4() { ext4 16M || skip "a loop device"; c full_disk m; }
mapped_on_full_ext4() { ext4 16M || skip "a loop device"; c full_disk m klog.append.mmap=true; }
mapped_on_full_xfs() {
    truncate -s 300M image
    mkfs.xfs -q image || skip mkfs.xfs
    mounted -o loop image m
    fallocate -l "$(($(df --output=avail m | tail -n 1) - 10000))K" m/filler
    c full_disk m klog.append.mmap=true
}
delete_on_full_disk() { mounted -t tmpfs -o size=8m none m && c delete_on_full_disk m; }

# The directory is as a killed broker leaves it: no marker, no recovery point, preallocated indexes.
retain_after_crash() { # retain_after_crash FILL
    mounted -t tmpfs -o size=8m,nr_inodes=100 none m
    log m/d 300000
    rm m/d/.kafka_cleanshutdown m/d/*-checkpoint m/d/t-0/*.snapshot
    truncate -s 0 m/d/t-0/*index
    truncate -s 10485720 m/d/t-0/*index
    "$1"
    "$KLOG" retain m/d --config t:retention.bytes=1500000
    [ ! -e m/d/t-0/00000000000000000000.log ]
    "$KLOG" verify m/d
    [ "$("$KLOG" cat m/d t-0 --template %v | tail -n 1)" = 300000 ]
}
retain_without_blocks() { retain_after_crash fill_blocks; }
retain_without_inodes() { retain_after_crash fill_inodes; }

# A thinly provisioned volume whose pool runs out for a moment makes the kernel's write-back fail.
reopen_after_failed_sync() {
    mounted -t tmpfs -o size=302m none pool
    truncate -s 300M pool/image
    mkfs.xfs -q pool/image || skip mkfs.xfs
    fallocate -l 300M pool/image
    mounted -o loop pool/image m
    fstrim m
    # shellcheck disable=SC2016 # expanded by the script that is written
    echo 'if [ $1 = break ]; then sync -f .; ! cat /dev/zero 2>&- >../pool/fill; else rm ../pool/fill; fi' >device
    c reopen_after_failed_sync m "sh ../device"
}

data_below_squashfs() {
    mkdir -p root/data
    mksquashfs root image -quiet -no-progress || skip mksquashfs
    mounted -o loop image m
    mounted -t tmpfs none m/data
    log m/data 100
}

delete_on_overlay() {
    mounted -t tmpfs none layers
    log layers/lower/a 100
    mkdir -p layers/upper layers/work layers/lower/probe/child
    # In a user namespace overlayfs needs userxattr to remove a lower directory. The option also turns redirect_dir off.
    mounted -t overlay -o lowerdir=layers/lower,upperdir=layers/upper,workdir=layers/work,userxattr none m
    rm -r m/probe || skip "extended attributes on tmpfs"
    c delete_on_overlay m
}

delete_on_fuse() {
    mkdir below m
    { [ -n "${OWN_MOUNTS:-}" ] && bindfs below m; } || skip bindfs
    trap 'umount -l m' EXIT
    c delete_on_fuse m
}

reopen_on_exfat() {
    truncate -s 100M image
    { hash mount.exfat-fuse && mkfs.exfat image; } || skip mount.exfat-fuse
    { [ -n "${OWN_MOUNTS:-}" ] && device=$(losetup --find --show image); } || skip "a loop device"
    trap 'umount -l m || true; losetup -d "$device"' EXIT
    mkdir m
    mount.exfat-fuse "$device" m || skip "the right to mount"
    # A remount makes the kernel forget the closed files.
    renumber="sync -f . && mount -i -o remount $PWD/m"
    c reopen_renumbered m "$renumber"
    c store_renumbered m "$renumber"
    "$KLOG" verify m/a
}

root_keeps_the_owner() {
    log home/a 100
    rm home/a/t-0/*.index
    give_away home
    "$KLOG" repair home/a --apply
    "$KLOG" retain home/a --config t:retention.bytes=0
    echo x | "$KLOG" append home/a new-0 --create --template %v
    [ -z "$(find home ! -uid 4242 -o ! -gid 4243)" ]
}

root_does_not_follow_links() {
    log a 100
    echo unchanged >outside
    # An unchanged checkpoint is not written.
    rm a/recovery-point-offset-checkpoint
    for target in outside missing; do
        ln -sf ../$target a/recovery-point-offset-checkpoint.tmp
        give_away a
        if "$KLOG" recover a; then return 1; fi
    done
    [ "$(cat outside) $(stat -c %u outside)" = "unchanged 0" ] && [ ! -e missing ]
}

# Runs the command as another user, who is also in group 4243.
as() { setpriv --reuid "$1" --regid "$1" --groups 4243 /mnt/klog "${@:2}"; }
# Changes to a directory that other users can reach, and creates the log directory d for group 4243.
group_volume() { # group_volume OWNER
    exec 3<"$KLOG"
    mounted -t tmpfs -o mode=755 none /mnt
    cd /mnt && umask 022 && cat <&3 >klog && chmod 755 klog && mkdir d
    chown "$1:4243" d || skip root
    chmod 2775 d
}

root_on_a_group_volume() {
    group_volume 0
    echo x | as 4242 append d t-0 --create --template %v
    (umask 077 && as 0 config d t --set retention.ms=-1 && echo x | as 0 append d u-0 --create --template %v)
    for name in t-0 u-0; do echo y | as 4242 append d $name --template %v; done
}

# Root changes a store that one member of the group has created, and another member uses it.
root_in_a_shared_store() {
    c closed_store . 0
    tar -cf store.tar d && exec 4<store.tar
    group_volume 0
    cat <&4 >store.tar
    for umask in 022 077; do
        rm -r d && tar -xf store.tar
        chown -R 4242:4243 d && chown 0 d && chmod -R ug+rw d && find d -type d -exec chmod 2775 {} +
        umask $umask
        for line in "delete-records d jobs --before end --apply" "config d jobs --set retention.ms=1d" "config d --max-bytes 9M" \
            "groups d --group h --topic jobs --reset-offsets --to-earliest --apply" "cat d jobs --group c" \
            "erase d jobs --key k --apply" "truncate d jobs-0 --at 20 --apply" "clean d __consumer_offsets --config klog.unmanaged.topics=manage" \
            "retain d jobs --config retention.ms=1" \
            "append d new-0 --create" "recover d" "repair d --apply"; do
            rm -f d/jobs-1/*.index
            # shellcheck disable=SC2086 # the line has several arguments
            as 0 $line </dev/null >/dev/null
            [ -z "$(find d ! -gid 4243 -o ! -perm -060 -o -type d ! -perm -2070 | tee /dev/stderr)" ]
            (umask 002 && echo k | as 4244 append d jobs-0 --template %v && echo k:v | as 4244 append d jobs --template %k:%v) >/dev/null
        done
    done
}

consumer_with_a_strict_umask() {
    group_volume 4242
    install -d -o 4242 backup
    (umask 002 && seq 3 | as 4242 append d t-0 --create --template %v)
    chmod g-s d/t-0
    (umask 077 && as 4244 cat d t --group g)
    as 4242 copy d backup
    as 4242 groups d --group g --reset-offsets --topic t --to-offset 2 --apply
    [ "$(as 4244 cat d t --group g --template %v)" = 3 ]
}

consumer_of_many_partitions() {
    seq 1000 | "$KLOG" append d t --create --partitions 90 --template %k
    [ "$(ulimit -n 128 && "$KLOG" cat d t --group g | wc -l)" = 1000 ]
    [ "$(ulimit -n 180 && "$KLOG" cat d t --group h | wc -l)" = 1000 ]
}

consumer_on_full_xfs() {
    truncate -s 300M image
    mkfs.xfs -q image || skip mkfs.xfs
    mounted -o loop image m
    log m/d 10
    fallocate -l "$(($(df --output=avail m | tail -n 1) - 2000))K" m/filler
    fill_blocks
    dd if=/dev/zero bs=4096 >>m/filler || true
    "$KLOG" cat m/d t --group g --count 9
    [ "$("$KLOG" cat m/d t --group g --template %v)" = 10 ]
    [ "$(stat -c %s m/d/klog.reserve)" -ge 65536 ]
}

# Takes every block, including those that XFS frees in the background.
fill_xfs() {
    local end=0 step=$((1 << 26))
    sync -f m
    while ((step >= 4096)); do
        if fallocate -o $end -l $step m/filler 2>/dev/null; then end=$((end + step)); else step=$((step / 2)); fi
    done
}
free_space_of_store() { # free_space_of_store WAY
    case $1 in
    drain* | delete_topic | delete_group) c use_store m "$1" ;;
    delete-records) "$KLOG" delete-records m/d jobs --before end --apply ;;
    delete-topic) "$KLOG" delete-topic m/d jobs --apply ;;
    delete-offsets) "$KLOG" groups m/d --group g --topic jobs --delete-offsets --apply ;;
    cat) [ "$("$KLOG" cat m/d jobs --group g | wc -l)" = 40 ] ;;
    esac
    case $1 in
    drain* | cat) echo next | "$KLOG" append m/d jobs --template %v ;;
    delete_group | delete-offsets) [ "$("$KLOG" config m/d jobs | grep -c -e store.kind -e retention.groups=g)" = 1 ] ;;
    *) [ "$(find m/d -path '*/jobs-*.log*' -size +0 | wc -l)" = 0 ] ;;
    esac
}
store_on_full_xfs() {
    truncate -s 300M image
    mkfs.xfs -q image || skip mkfs.xfs
    mounted -o loop image m
    for limit in 0 2097152; do
        for state in closed killed; do
            for way in drain drain_as_client delete_topic delete_group delete-records delete-topic delete-offsets cat; do
                echo "$way in a $state store with the limit $limit"
                rm -rf m/d m/filler
                c ${state}_store m $limit
                fill_xfs
                free_space_of_store $way
            done
        done
    done
    # The smallest limit has too few blocks in reserve for a new file. Opening must not use up the reserve's eight files.
    rm -r m/d m/filler
    c closed_store m 1048576
    for _ in $(seq 12); do
        rm -f m/filler && fill_xfs
        c use_store m open
    done
}

group_file_in_a_lower_layer() {
    mounted -t tmpfs none layers
    log layers/lower/d 10
    "$KLOG" cat layers/lower/d t --group g
    mkdir layers/upper layers/work
    mounted -t overlay -o lowerdir=layers/lower,upperdir=layers/upper,workdir=layers/work none m
    "$KLOG" groups m/d --group g --reset-offsets --topic t --to-offset 9 --apply
    [ "$("$KLOG" cat m/d t --group g --template %v)" = 10 ]
}

like_macos() {
    cc -shared -fPIC "$(dirname "$0")/../c/like_macos.c" -o like_macos.so
    export LD_PRELOAD=$PWD/like_macos.so
    for _ in 1 2 3; do
        seq 100000 | "$KLOG" append d t-0 --create --template %k --config segment.bytes=1048576 --config cleanup.policy=compact
        "$KLOG" copy d backup
    done
    [ "$("$KLOG" cat backup t | wc -l)" = 300000 ]
    touch -d yesterday d/t-0/*.log
    "$KLOG" clean d --config klog.max.open.files=1
    "$KLOG" verify d
}

soak() { # soak COMMAND...
    ext4 64M || mounted -t tmpfs -o size=64m none m
    findmnt -no FSTYPE m
    KLOG_SOAK_DISK=$PWD/m "$@"
}

if declare -F "$1" >/dev/null; then "$@"; else c "$1" .; fi
