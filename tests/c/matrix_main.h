/* Runs the generated steps of tests/native/c_matrix.rs once. */
#include "matrix.h"

int main(int argc, char **argv) {
    if (argc != 2) {
        return 2;
    }
    root = argv[1];
    all_steps();
    printf("%d checks\n", checks);
    return wrong == 0 ? 0 : 1;
}
