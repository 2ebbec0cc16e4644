/* Makes Lua 5.1.5 hash every byte of a string.
 *
 * By itself, it samples about 32 bytes. Records that differ only in a number then collide, and
 * each new one is compared with all the others.
 *
 * In lstring.c, line 78 declares the variable `step`, and line 80 loops by it. These macros put 1
 * into that loop. If the lines ever move, the file no longer compiles.
 */
#ifdef lstring_c
#define JOINED(name, line) name##line
#define IN_LINE(name, line) JOINED(name, line)
#define step IN_LINE(step_in_line_, __LINE__)
#define step_in_line_80 1
#endif
