# Disabled: the demand for C11 Annex K functions, which glibc lacks, and two checks that reject any C-style interface or
# feature-test macro.
Checks: >
  bugprone-*, clang-analyzer-*, performance-*, portability-*,
  -clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling,
  -bugprone-easily-swappable-parameters, -bugprone-reserved-identifier
WarningsAsErrors: '*'
