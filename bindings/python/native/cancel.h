/* Gives each call the cancellation token of its thread. Both functions need the GIL. */
#ifndef KLOG_PYTHON_CANCEL_H
#define KLOG_PYTHON_CANCEL_H

#include <Python.h>

#include "klog.h"

/* Sets the token and the flags. Returns 0 if a signal handler has raised an exception. No Python code may run until end_call. */
int begin_call(klog_call *call);

/* Returns whether SIGINT has cancelled the call. It has stored no record then, so the caller can begin it again. */
int end_call(const klog_call *call, klog_status status);

extern PyMethodDef cancel_functions[];

#endif
