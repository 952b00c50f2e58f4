/* An exception that leaves a loop releases the iterator while it is raised. `__del__` hides it, but a capsule's destructor sees it. */
#include "loop.h"

static void report_unwinding(PyObject *capsule) {
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    PyObject *callback = PyCapsule_GetPointer(capsule, NULL);
    if (type != NULL) {
        PyErr_NormalizeException(&type, &value, &traceback);
        PyObject *result = PyObject_CallFunctionObjArgs(callback, value, NULL);
        if (result == NULL) {
            PyErr_WriteUnraisable(callback);
        }
        Py_XDECREF(result);
    }
    Py_DECREF(callback);
    PyErr_Restore(type, value, traceback);
}

static PyObject *on_unwinding(PyObject *Py_UNUSED(module), PyObject *callback) {
    PyObject *capsule = PyCapsule_New(callback, NULL, report_unwinding);
    if (capsule != NULL) {
        Py_INCREF(callback);
    }
    return capsule;
}

int add_loop_function(PyObject *module) {
    static PyMethodDef functions[] = {{"on_unwinding", on_unwinding, METH_O, NULL}, {0}};
    return PyModule_AddFunctions(module, functions) == 0;
}
