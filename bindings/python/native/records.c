/*
 * The calls that carry records. Converting a record through cffi costs several times as much as storing it, so these
 * use Python's stable ABI directly. src/klog/_native.pyi declares them.
 */
#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <string.h>
#include <structmember.h>

#include "cancel.h"
#include "fork.h"
#include "klog.h"
#include "klog_pack.h"
#include "loop.h"

/*
 * As PyObject_GetAttrString, with an interned name. The interpreter's attribute cache keeps the string of each lookup, so a new
 * string for each call would fill it with up to 4,096 copies.
 */
static PyObject *get_attribute(PyObject *object, const char *name) {
    PyObject *interned = PyUnicode_InternFromString(name);
    PyObject *attribute = interned == NULL ? NULL : PyObject_GetAttr(object, interned);
    Py_XDECREF(interned);
    return attribute;
}

static int has_attribute(PyObject *object, const char *name) {
    PyObject *attribute = get_attribute(object, name);
    if (attribute == NULL) {
        PyErr_Clear();
        return 0;
    }
    Py_DECREF(attribute);
    return 1;
}

/* Raises the exception for an error, unless a signal handler has raised one. */
static PyObject *fail(const klog_error *err) {
    PyObject *errors = PyErr_Occurred() ? NULL : PyImport_ImportModule("klog._errors");
    PyObject *fail_at = errors == NULL ? NULL : get_attribute(errors, "fail_at");
    if (fail_at != NULL) {
        Py_XDECREF(PyObject_CallFunction(fail_at, "K", (unsigned long long)(uintptr_t)err));
        Py_DECREF(fail_at);
    }
    Py_XDECREF(errors);
    return NULL;
}

/*
 * From Python. These return 0 after raising an exception. Their pointers refer only to immutable objects, which the
 * call's arguments or the list `kept` keep alive while the GIL is released.
 */

static int wrong_type(const char *what, const char *expected, PyObject *found) {
    PyErr_Format(PyExc_TypeError, "%s must be %s, not %R", what, expected, (PyObject *)Py_TYPE(found));
    return 0;
}

/* Moves a new reference, or NULL, into the list. */
static PyObject *keep(PyObject *kept, PyObject *object) {
    int failed = object == NULL || PyList_Append(kept, object) < 0;
    Py_XDECREF(object);
    return failed ? NULL : object;
}

static void *allocate(PyObject *kept, Py_ssize_t count, size_t size) {
    PyObject *memory = keep(kept, PyByteArray_FromStringAndSize(NULL, (count + 1) * (Py_ssize_t)size));
    return memory == NULL ? NULL : PyByteArray_AsString(memory);
}

static int read_data(PyObject *kept, PyObject *object, const char *what, const void **data, uint64_t *length) {
    Py_ssize_t size = 0;
    if (object == Py_None) {
        *data = NULL;
    } else if (PyBytes_Check(object)) {
        *data = PyBytes_AsString(object);
        size = PyBytes_Size(object);
    } else if (PyUnicode_Check(object)) {
        *data = PyUnicode_AsUTF8AndSize(object, &size);
    } else if (PyByteArray_Check(object) || PyMemoryView_Check(object)) {
        PyObject *copy = keep(kept, PyBytes_FromObject(object));
        if (copy == NULL) {
            return 0;
        }
        *data = PyBytes_AsString(copy);
        size = PyBytes_Size(copy);
    } else {
        return wrong_type(what, "bytes or str", object);
    }
    *length = (uint64_t)size;
    return *data != NULL || object == Py_None;
}

static int read_header(PyObject *kept, PyObject *pair, klog_header *header) {
    if (!PyTuple_Check(pair) || PyTuple_Size(pair) != 2) {
        return wrong_type("a header", "a tuple of a name and a value", pair);
    }
    PyObject *name = PyTuple_GetItem(pair, 0);
    if (!PyUnicode_Check(name)) {
        return wrong_type("a header's name", "str", name);
    }
    Py_ssize_t size = 0;
    header->key = PyUnicode_AsUTF8AndSize(name, &size);
    header->key_len = (uint64_t)size;
    return header->key != NULL && read_data(kept, PyTuple_GetItem(pair, 1), "a header's value", &header->value, &header->value_len);
}

static int read_headers(PyObject *kept, PyObject *given, klog_record *record) {
    int is_mapping = PyDict_Check(given) || (!PyList_Check(given) && !PyTuple_Check(given) && has_attribute(given, "items"));
    PyObject *items = is_mapping ? keep(kept, PyMapping_Items(given)) : given;
    PyObject *pairs = items == NULL ? NULL : keep(kept, PySequence_Tuple(items));
    if (pairs == NULL) {
        return 0;
    }
    /* A send that waits is repeated, and would find an iterator empty. */
    if (PyIter_Check(given)) {
        return wrong_type("headers", "a mapping or a sequence", given);
    }
    Py_ssize_t count = PyTuple_Size(pairs);
    klog_header *headers = allocate(kept, count, sizeof *headers);
    int ok = headers != NULL;
    for (Py_ssize_t i = 0; ok && i < count; i++) {
        ok = read_header(kept, PyTuple_GetItem(pairs, i), &headers[i]);
    }
    record->headers = headers;
    record->header_count = (uint64_t)count;
    return ok;
}

static int read_record(PyObject *kept, PyObject *fields, klog_record *record) {
    PyObject *value, *key, *headers, *timestamp;
    *record = (klog_record){0};
    if (!PyArg_UnpackTuple(fields, "record", 4, 4, &value, &key, &headers, &timestamp)) {
        return 0;
    }
    if (timestamp != Py_None) {
        record->flags = KLOG_RECORD_HAS_TIMESTAMP;
        record->timestamp_ms = PyLong_AsLongLong(timestamp);
    }
    return !PyErr_Occurred() && read_data(kept, value, "the value", &record->value, &record->value_len) &&
           read_data(kept, key, "the key", &record->key, &record->key_len) && (headers == Py_None || read_headers(kept, headers, record));
}

/* To Python */

typedef struct {
    PyObject ob_base;
    PyObject *topic, *key, *value;
    /* Decoded on demand. Each name and each value is an int32_t length, -1 for null, followed by its bytes. */
    PyObject *headers;
    long long offset, timestamp_ms;
    klog_delivery delivery;
} message_fields;

static void free_fields(PyObject *object) {
    message_fields *self = (message_fields *)object;
    PyTypeObject *type = Py_TYPE(object);
    Py_XDECREF(self->topic);
    Py_XDECREF(self->key);
    Py_XDECREF(self->value);
    Py_XDECREF(self->headers);
    ((freefunc)PyType_GetSlot(type, Py_tp_free))(object);
    Py_DECREF(type);
}

static PyObject *new_bytes(const void *data, uint64_t length) {
    return data == NULL ? Py_NewRef(Py_None) : PyBytes_FromStringAndSize(data, (Py_ssize_t)length);
}

static char *pack(char *at, const void *data, uint64_t length) {
    int32_t prefix = data == NULL ? -1 : (int32_t)length;
    memcpy(at, &prefix, sizeof prefix);
    if (data != NULL) {
        memcpy(at + sizeof prefix, data, length);
    }
    return at + sizeof prefix + length;
}

static PyObject *pack_headers(const klog_record *record) {
    uint64_t size = 0;
    for (uint64_t i = 0; i < record->header_count; i++) {
        size += 2 * sizeof(int32_t) + record->headers[i].key_len + record->headers[i].value_len;
    }
    PyObject *packed = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)size);
    char *at = packed == NULL ? NULL : PyBytes_AsString(packed);
    for (uint64_t i = 0; at != NULL && i < record->header_count; i++) {
        const klog_header *header = &record->headers[i];
        at = pack(pack(at, header->key, header->key_len), header->value, header->value_len);
    }
    return packed;
}

static PyObject *new_message(PyObject *type, PyObject *topic, const klog_message *message) {
    const klog_record *record = &message->record;
    message_fields *self = (message_fields *)PyType_GenericAlloc((PyTypeObject *)type, 0);
    if (self == NULL) {
        return NULL;
    }
    self->topic = Py_NewRef(topic);
    self->key = new_bytes(record->key, record->key_len);
    self->value = new_bytes(record->value, record->value_len);
    self->headers = pack_headers(record);
    self->offset = record->offset;
    self->timestamp_ms = record->timestamp_ms;
    self->delivery = message->delivery;
    if (self->key == NULL || self->value == NULL || self->headers == NULL) {
        Py_DECREF(self);
        return NULL;
    }
    return (PyObject *)self;
}

/* A garbage collection could run a finalizer that calls klog, which would invalidate the pointers in `messages`. */
static PyObject *new_messages(PyObject *type, PyObject *topic, const klog_message *messages, size_t count) {
    int was_collecting = PyGC_Disable();
    PyObject *list = PyList_New((Py_ssize_t)count);
    for (size_t i = 0; list != NULL && i < count; i++) {
        PyObject *message = new_message(type, topic, &messages[i]);
        if (message == NULL || PyList_SetItem(list, (Py_ssize_t)i, message) < 0) {
            Py_CLEAR(list);
        }
    }
    if (was_collecting) {
        PyGC_Enable();
    }
    return list;
}

static PyObject *new_unpacked(PyObject *type, PyObject *topic, klog_unpacked *entry, const klog_delivery *delivery) {
    klog_message message = {.record = entry->record, .delivery = *delivery};
    klog_header *headers = PyMem_Calloc(message.record.header_count, sizeof *headers);
    if (headers == NULL) {
        return PyErr_NoMemory();
    }
    for (uint64_t i = 0; i < message.record.header_count; i++) {
        klog_unpack_header(entry, &headers[i]);
    }
    message.record.headers = headers;
    PyObject *result = new_message(type, topic, &message);
    PyMem_Free(headers);
    return result;
}

/* Takes the addresses of a packed buffer that the library has written, and of its deliveries. */
static PyObject *unpack_page(PyObject *Py_UNUSED(module), PyObject *args) {
    PyObject *packed_at, *deliveries_at, *type, *topic;
    Py_ssize_t size;
    if (!PyArg_ParseTuple(args, "O!nO!OO", &PyLong_Type, &packed_at, &size, &PyLong_Type, &deliveries_at, &type, &topic)) {
        return NULL;
    }
    const klog_delivery *delivery = PyLong_AsVoidPtr(deliveries_at);
    klog_unpacker unpacker;
    klog_unpacked entry = {0};
    klog_unpack_begin(&unpacker, PyLong_AsVoidPtr(packed_at), (size_t)size);
    PyObject *list = PyList_New(0);
    while (list != NULL && klog_unpack_next(&unpacker, &entry) == 1) {
        if (keep(list, new_unpacked(type, topic, &entry, delivery++)) == NULL) {
            Py_CLEAR(list);
        }
    }
    return list;
}

static PyObject *new_positions(const klog_position *positions, Py_ssize_t count) {
    PyObject *list = PyList_New(count);
    for (Py_ssize_t i = 0; list != NULL && i < count; i++) {
        PyObject *pair = Py_BuildValue("iL", positions[i].partition, (long long)positions[i].offset);
        if (pair == NULL || PyList_SetItem(list, i, pair) < 0) {
            Py_CLEAR(list);
        }
    }
    return list;
}

static PyObject *delivery_bytes(PyObject *self, void *Py_UNUSED(closure)) {
    return new_bytes(&((message_fields *)self)->delivery, sizeof(klog_delivery));
}

/* Calls */

static PyObject *send_records(PyObject *Py_UNUSED(module), PyObject *args) {
    unsigned long long store, txn;
    long long timeout_ms;
    const char *topic;
    PyObject *given, *result = NULL;
    const char *job;
    Py_ssize_t job_size;
    if (!PyArg_ParseTuple(args, "KKsO!z#L", &store, &txn, &topic, &PyTuple_Type, &given, &job, &job_size, &timeout_ms)) {
        return NULL;
    }
    Py_ssize_t count = PyTuple_Size(given);
    PyObject *kept = PyList_New(0);
    klog_record *records = kept == NULL ? NULL : allocate(kept, count, sizeof(klog_record) + sizeof(klog_position));
    int ok = records != NULL;
    for (Py_ssize_t i = 0; ok && i < count; i++) {
        ok = read_record(kept, PyTuple_GetItem(given, i), &records[i]);
    }
    if (ok) {
        klog_position *positions = (klog_position *)(records + count);
        klog_job_call with = {.call = {.timeout_ms = timeout_ms}};
        if (job_size == sizeof with.job) {
            with.call.flags = KLOG_CALL_FOR_JOB;
            memcpy(&with.job, job, sizeof with.job);
        }
        klog_error err = KLOG_INIT(klog_error);
        klog_status status = KLOG_ERR_CANCELLED;
        for (int again = 1; again && begin_call(&with.call); again = end_call(&with.call, status)) {
            PyThreadState *thread = PyEval_SaveThread();
            status = txn != 0 ? klog_txn_send((klog_txn){txn}, topic, KLOG_NTS, records, count, &err)
                              : klog_store_send((klog_store){store}, topic, KLOG_NTS, records, count, &with.call, positions, &err);
            PyEval_RestoreThread(thread);
        }
        result = status == KLOG_OK ? new_positions(positions, txn != 0 ? 0 : count) : fail(&err);
    }
    Py_XDECREF(kept);
    return result;
}

static PyObject *get_record(PyObject *Py_UNUSED(module), PyObject *args) {
    unsigned long long store, txn;
    long long timeout_ms;
    const char *name;
    PyObject *given, *type, *topic, *result = NULL;
    int waits = 0;
    if (!PyArg_ParseTuple(args, "KKsOOOL|p", &store, &txn, &name, &given, &type, &topic, &timeout_ms, &waits)) {
        return NULL;
    }
    const void *key;
    uint64_t length;
    PyObject *kept = PyList_New(0);
    if (given == Py_None) {
        wrong_type("the key", "bytes or str", given);
    } else if (kept != NULL && read_data(kept, given, "the key", &key, &length)) {
        klog_message found;
        klog_call call = {.timeout_ms = timeout_ms};
        klog_error err = KLOG_INIT(klog_error);
        klog_status status = KLOG_ERR_CANCELLED;
        for (int again = 1; again && begin_call(&call); again = end_call(&call, status)) {
            if (waits) {
                call.flags &= ~(uint32_t)KLOG_CALL_NOTIFY;
            }
            PyThreadState *thread = PyEval_SaveThread();
            status = txn != 0 ? klog_txn_get((klog_txn){txn}, name, KLOG_NTS, key, length, &call, &found, &err)
                              : klog_store_get((klog_store){store}, name, KLOG_NTS, key, length, &call, &found, &err);
            PyEval_RestoreThread(thread);
        }
        result = status == KLOG_OK ? new_messages(type, topic, &found, found.record.value != NULL) : fail(&err);
    }
    Py_XDECREF(kept);
    return result;
}

static PyObject *receive_records(PyObject *Py_UNUSED(module), PyObject *args) {
    unsigned long long subscription;
    long long timeout_ms;
    Py_ssize_t max;
    int reads_ahead;
    PyObject *type, *topic, *ready;
    if (!PyArg_ParseTuple(args, "KnpOOOL", &subscription, &max, &reads_ahead, &type, &topic, &ready, &timeout_ms)) {
        return NULL;
    }
    klog_message *messages = PyMem_New(klog_message, max);
    if (messages == NULL) {
        return PyErr_NoMemory();
    }
    size_t count = 0;
    klog_call call = {.timeout_ms = timeout_ms, .flags = reads_ahead ? KLOG_CALL_READ_AHEAD : 0};
    klog_error err = KLOG_INIT(klog_error);
    klog_status status = KLOG_ERR_CANCELLED;
    for (int again = 1; again && begin_call(&call); again = end_call(&call, status)) {
        PyThreadState *thread = PyEval_SaveThread();
        status = klog_subscription_receive((klog_subscription){subscription}, &call, messages, (size_t)max, &count, &err);
        PyEval_RestoreThread(thread);
    }
    PyObject *list = status == KLOG_OK ? new_messages(type, topic, messages, count) : fail(&err);
    PyMem_Free(messages);
    PyObject *result = list == NULL ? NULL : PySequence_InPlaceConcat(ready, list);
    Py_XDECREF(list);
    return result;
}

/* The job must be an instance of Fields. */
static PyObject *ack_and_receive(PyObject *Py_UNUSED(module), PyObject *args) {
    unsigned long long subscription;
    PyObject *job, *type;
    if (!PyArg_ParseTuple(args, "KOO", &subscription, &job, &type)) {
        return NULL;
    }
    const message_fields *done = (message_fields *)job;
    klog_message next;
    size_t count = 0;
    klog_error err = KLOG_INIT(klog_error);
    PyThreadState *thread = PyEval_SaveThread();
    klog_status status = klog_subscription_ack_and_receive((klog_subscription){subscription}, &done->delivery, 1, &next, &count, &err);
    PyEval_RestoreThread(thread);
    return status == KLOG_OK ? new_messages(type, done->topic, &next, count) : fail(&err);
}

/* Adds the calls and the type to cffi's module. Returns 1 on success. cffi calls it without the GIL. */
int add_record_functions(void) {
    static PyMethodDef functions[] = {
        {"send", send_records, METH_VARARGS, NULL},
        {"get", get_record, METH_VARARGS, NULL},
        {"receive", receive_records, METH_VARARGS, NULL},
        {"ack_and_receive", ack_and_receive, METH_VARARGS, NULL},
        {"unpack", unpack_page, METH_VARARGS, NULL},
        {0},
    };
    static PyMemberDef members[] = {
        {"key", T_OBJECT_EX, offsetof(message_fields, key), READONLY, "The key, or None."},
        {"value", T_OBJECT_EX, offsetof(message_fields, value), READONLY, "The value, or None for a deleted key."},
        {"partition", T_INT, offsetof(message_fields, delivery.partition), READONLY, "The partition."},
        {"offset", T_LONGLONG, offsetof(message_fields, offset), READONLY, "The offset in the partition."},
        {"timestamp_ms", T_LONGLONG, offsetof(message_fields, timestamp_ms), READONLY, "Milliseconds since 1970."},
        {"missed", T_ULONGLONG, offsetof(message_fields, delivery.missed), READONLY, "Records before this one that were lost unread."},
        {"attempt", T_UINT, offsetof(message_fields, delivery.attempt), READONLY, "The number of this attempt, from 1."},
        {"_topic", T_OBJECT_EX, offsetof(message_fields, topic), READONLY, NULL},
        {"_headers", T_OBJECT_EX, offsetof(message_fields, headers), READONLY, NULL},
        {0},
    };
    static PyGetSetDef getters[] = {{"_delivery", delivery_bytes, NULL, NULL, NULL}, {0}};
    static PyType_Slot slots[] = {{Py_tp_members, members}, {Py_tp_getset, getters}, {Py_tp_dealloc, (void *)free_fields}, {0}};
    static PyType_Spec spec = {"klog._native.Fields", sizeof(message_fields), 0,
                               Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_DISALLOW_INSTANTIATION, slots};

    PyGILState_STATE state = PyGILState_Ensure();
    PyObject *module = PyImport_ImportModule("klog._native");
    PyObject *type = module == NULL ? NULL : PyType_FromSpec(&spec);
    int ok = type != NULL && PyModule_AddObjectRef(module, "Fields", type) == 0 && PyModule_AddFunctions(module, functions) == 0 &&
             PyModule_AddFunctions(module, cancel_functions) == 0 && add_fork_counter(module) && add_loop_function(module);
    if (!ok) {
        PyErr_WriteUnraisable(module);
    }
    Py_XDECREF(type);
    Py_XDECREF(module);
    PyGILState_Release(state);
    return ok;
}
