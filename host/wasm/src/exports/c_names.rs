//! Warns of exports that are named like functions of the C library.
//!
//! A function that a world exports itself is a symbol of its core module under its plain name. The
//! linker then uses it in place of the library's: `f64::ln` would run a method named `log`. A
//! function of an interface has a longer name.

/// The functions of the C and POSIX libraries whose names are likely ones for methods, or that the
/// standard libraries of other languages call.
const C_FUNCTIONS: &str = "\
    abort abs accept access acos acosh alarm asin asinh atan atan2 atanh atof atoi basename \
    bcmp bind bsearch calloc cbrt ceil chdir chmod clock close connect copysign cos cosh \
    ctime dirname div dup erf exit exp exp2 expm1 fabs fclose fflush floor fma fmax fmin \
    fmod fopen fread free fstat fsync fwrite getc getchar getcwd getenv hypot index ioctl \
    labs link listen log log10 log1p log2 lseek malloc memchr memcmp memcpy memmove memset \
    mkdir nan nanosleep open pause pipe poll pow printf putc putchar puts qsort raise rand \
    random read readlink realloc recv remainder remove rename rewind rint rmdir round sbrk \
    select send setenv shutdown signal sin sinh sleep socket sqrt srand stat strcmp strerror \
    strlen symlink system tan tanh time times trunc truncate uname unlink usleep write";

/// Returns the warning for a function that a world exports under this name, if it needs one.
pub(super) fn warning(name: &str) -> Option<String> {
    // mathematical functions have a variant for `float`, such as `logf`
    let is_named = |function| name == function || name.strip_suffix('f') == Some(function);
    C_FUNCTIONS.split(' ').any(is_named).then(|| {
        format!(
            "the export `{name}` is named like a function of the C library, so code in Rust or C \
             that uses that function runs this method instead; rename it, or export it in an \
             interface"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_the_library_get_a_warning() {
        for name in ["abort", "log", "logf", "write"] {
            assert!(warning(name).is_some(), "{name}");
        }
        for name in ["", "f", "log-hours", "increment"] {
            assert_eq!(warning(name), None);
        }
    }
}
