/** Shell conditions for the `check` of a tool. */

export const IS_X64 = 'test "$(uname -m)" = x86_64';
export const onPath = (names: string): string => `for name in ${names}; do command -v $name || exit; done`;
/** A sandbox sees only the system's programs. */
export const inSystem = (names: string): string => `for name in ${names}; do test -x /usr/bin/$name || exit; done`;
export const hasPackages = (variable: string, names: string): string =>
  `"\${${variable}:-python3}" -c "import sys, importlib.metadata as m; list(map(m.version, sys.argv[1:]))" ${names}`;
