//! The headers of a fetched record. The rdkafka crate panics at a name that is not UTF-8, and reports headers that
//! librdkafka cannot parse as absent.

use std::ffi::CStr;
use std::ptr;

use klog::unstable::format::record::Header;
use rdkafka::bindings as c;
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::message::BorrowedMessage;

/// Returns `None` if librdkafka cannot parse the headers, which is the case beyond 100,000.
pub(crate) fn headers_of<'a>(record: &'a BorrowedMessage<'_>) -> Option<Vec<Header<'a>>> {
    let (mut list, mut headers) = (ptr::null_mut(), Vec::new());
    // SAFETY: the list, its names and its values belong to `record`, and nothing changes them. A name ends with a NUL
    // byte, and a value is null or has `len` bytes.
    unsafe {
        match c::rd_kafka_message_headers(record.ptr(), &raw mut list).into() {
            Code::NoError => {}
            Code::NoEnt => return Some(headers),
            _ => return None,
        }
        let (mut name, mut value, mut len) = (ptr::null(), ptr::null(), 0);
        while Code::from(c::rd_kafka_header_get_all(
            list,
            headers.len(),
            &raw mut name,
            &raw mut value,
            &raw mut len,
        )) == Code::NoError
        {
            headers.push(Header {
                key: CStr::from_ptr(name).to_bytes(),
                value: (!value.is_null()).then(|| std::slice::from_raw_parts(value.cast(), len)),
            });
        }
    }
    Some(headers)
}
