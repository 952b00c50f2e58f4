/* A subscription asks for every record, so a counter takes the place of getpid, which is a system call. */
#include "fork.h"

#include <pthread.h>

/* It changes only while the process has one thread. */
static unsigned long fork_count;

static void in_child(void) { fork_count++; }

static PyObject *forks(PyObject *Py_UNUSED(module), PyObject *Py_UNUSED(none)) { return PyLong_FromUnsignedLong(fork_count); }

int add_fork_counter(PyObject *module) {
    static PyMethodDef functions[] = {{"forks", forks, METH_NOARGS, NULL}, {0}};
    if (pthread_atfork(NULL, NULL, in_child) != 0) {
        PyErr_NoMemory();
        return 0;
    }
    return PyModule_AddFunctions(module, functions) == 0;
}
