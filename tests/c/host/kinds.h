/* The kinds of system calls, and how each can fail. */
#ifndef HOST_KINDS_H
#define HOST_KINDS_H

#include "tracer.h"

/* Added to an errno: the call takes effect before it fails. */
enum { AFTER_EFFECT = 1 << 16 };

struct kind {
    long number;
    const char *name;
    enum { NOTHING, FD_0, FD_4, PATH_0, PATH_1 } subject; /* the argument that names the file */
    bool (*applies)(const struct call *call);             /* null: always */
    int errors[8];                                        /* ends with 0 */
};

/* Returns null for a call that is never made to fail. An unknown call is a violation, so that none is overlooked. */
const struct kind *kind_of(const struct call *call);
/* Returns the path or descriptor target that a call works on, or an empty string. */
const char *subject_of(const struct kind *kind, const struct call *call);

#endif
