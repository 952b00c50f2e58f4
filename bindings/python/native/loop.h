/* Notices the exception that ends a `for` loop, which Python code cannot see. */
#ifndef KLOG_PYTHON_LOOP_H
#define KLOG_PYTHON_LOOP_H

#include <Python.h>

/* Adds the function `on_unwinding` to the module. Returns 0 with an exception if it fails. Needs the GIL. */
int add_loop_function(PyObject *module);

#endif
