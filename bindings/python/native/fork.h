/* Counts forks, also those that a server makes in C without running Python's fork hooks. */
#ifndef KLOG_PYTHON_FORK_H
#define KLOG_PYTHON_FORK_H

#include <Python.h>

/* Starts counting, and adds the function `forks` to the module. Returns 0 with an exception if it fails. Needs the GIL. */
int add_fork_counter(PyObject *module);

#endif
