/*
 * Python runs a signal handler only after the main thread has left the library, which may be waiting for a hung owner.
 * SIGINT therefore also fires the token of that thread's call. Moving each call to another thread would cost more than
 * most calls do.
 */
#include "cancel.h"

#include <signal.h>

static unsigned long main_thread;
static _Atomic uint64_t main_token;
static _Thread_local uint64_t thread_token;
static void (*_Atomic python_handler)(int);

static void on_interrupt(int number) {
    python_handler(number);
    klog_cancel_fire((klog_cancel){main_token});
}

/* signal.signal removes the wrapper. Only one function is ever wrapped, because a later one may itself call the wrapper. */
static void wrap_handler(void) {
    struct sigaction action;
    if (sigaction(SIGINT, NULL, &action) != 0 || (action.sa_flags & SA_SIGINFO) || action.sa_handler == SIG_DFL ||
        action.sa_handler == SIG_IGN) {
        return;
    }
    if (python_handler == NULL || python_handler == action.sa_handler) {
        python_handler = action.sa_handler;
        action.sa_handler = on_interrupt;
        sigaction(SIGINT, &action, NULL);
    }
}

int begin_call(klog_call *call) {
    /* The last try of a wait has 1 ms, and ends in the library. */
    call->flags |= call->timeout_ms == 1 ? 0 : KLOG_CALL_NOTIFY;
    call->cancel.id = thread_token;
    if (thread_token != 0 || PyThread_get_thread_ident() != main_thread) {
        return 1;
    }
    wrap_handler();
    if (PyErr_CheckSignals() < 0) {
        return 0;
    }
    if (klog_cancel_create(&call->cancel, NULL) == KLOG_OK) {
        main_token = call->cancel.id;
    }
    return 1;
}

int end_call(const klog_call *call, klog_status status) {
    if (call->cancel.id == thread_token) {
        return 0;
    }
    /* Firing a closed token has no effect. */
    klog_cancel_close(call->cancel);
    return status == KLOG_ERR_CANCELLED;
}

static PyObject *invoke(PyObject *Py_UNUSED(module), PyObject *args) {
    PyObject *function, *arguments, *address;
    int waits;
    if (!PyArg_ParseTuple(args, "OO!O!p", &function, &PyTuple_Type, &arguments, &PyLong_Type, &address, &waits)) {
        return NULL;
    }
    klog_call *call = PyLong_AsVoidPtr(address);
    if (call == NULL || !begin_call(call)) {
        return NULL;
    }
    if (waits) {
        call->flags &= ~(uint32_t)KLOG_CALL_NOTIFY;
    }
    PyObject *status = PyObject_CallObject(function, arguments);
    if (end_call(call, status == NULL ? KLOG_OK : (klog_status)PyLong_AsLong(status))) {
        Py_XDECREF(status);
        Py_RETURN_NONE;
    }
    return status;
}

static PyObject *set_token(PyObject *Py_UNUSED(module), PyObject *token) {
    thread_token = PyLong_AsUnsignedLongLong(token);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

static PyObject *set_main_thread(PyObject *Py_UNUSED(module), PyObject *ident) {
    main_thread = PyLong_AsUnsignedLong(ident);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

PyMethodDef cancel_functions[] = {
    {"invoke", invoke, METH_VARARGS, NULL},
    {"set_token", set_token, METH_O, NULL},
    {"set_main_thread", set_main_thread, METH_O, NULL},
    {0},
};
