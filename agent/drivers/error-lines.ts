/** Finds the error in what a failed program has printed, among a compiler's messages or the stack traces of Node, Python, Java, Go, Rust and R. */

const MAX_LINES = 3;
/** A trace that more lines follow belongs to an error that the program has survived. */
const MAX_LINES_AFTER_START = 20;

/** Node's quote of the source, Python's heading, and the first lines of an error in Java, Go, Rust and R. Only the last kind is kept. */
const START =
  /^(?:.+:\d+\n.*\n[ \t]*\^+\n\n|Traceback \(most recent call last\):\n|(?=Exception in thread |panic: |fatal error: |thread '.*' .*panicked at |Error in ))/gm;
/** A frame or the heading of frames, with the indented lines after it. Node's causes are kept. */
const FRAMES = /^(?:[ \t]+(?:at |File ".*", line \d)|stack backtrace:).*\n(?:(?:[ \t](?! *\[cause\])|\}$).*\n)*/gm;
const GO_FRAMES = /^goroutine \d+ .*:\n(?:.+\n\t.+\n)*(?:exit status \d+\n)?/gm;
/** Java prints its notice at every start, because the sandbox sets the variable. */
const NOISE = /^(?:\s*$|Node\.js v\d|note: .*RUST_BACKTRACE|Calls: |Execution halted$|Picked up JAVA_TOOL_OPTIONS: )/;
/** Nested calls of make repeat the failure at each level. */
const NESTED_MAKE = /^g?make\[\d+\]: (?:\*\*\* .* Error \d+$|(?:Entering|Leaving) directory )/;
/** An error of gcc, clang, javac or the linker; or of rustc or CMake, with the line that has its place or its text. */
const COMPILER_ERROR =
  /^(?:\S.*(?::\d+: (?:fatal )?error: |: undefined reference to |: multiple definition of ).*|error(?:\[\w+\])?: .*\n +--> .*|CMake Error.*(?:\n +\S.*)?)$/m;
/** A compiler's quotes of the source, its notes and its warnings. */
const COMPILER_CONTEXT = /^(?:[ \d]*\|.*|.*\n[ \t~]*\^[~^]*|\S.*: (?:note: |warning: |[Ii]n (?:member )?function ).*| +location: .*)$/gm;
/** It would make equal failures differ. */
const RUST_THREAD_ID = / \(\d+\)(?= panicked at )/;

function linesOf(text: string): string[] {
  const lines = text.replaceAll(FRAMES, '').replaceAll(GO_FRAMES, '').replace(RUST_THREAD_ID, '').split('\n');
  return lines.filter((line) => !NOISE.test(line) && !NESTED_MAKE.test(line)).map((line) => line.trim());
}

/** A compiler continues after an error, and its first error often causes the others. */
function withoutTrace(text: string): string[] {
  const error = COMPILER_ERROR.exec(text);
  if (error === null) return linesOf(text).slice(-MAX_LINES);
  const first = linesOf(error[0]);
  const rest = linesOf(text.slice(error.index + error[0].length).replaceAll(COMPILER_CONTEXT, ''));
  return [...first, ...rest.slice(first.length - MAX_LINES)];
}

/** The lines that say the most about the failure: the error's first line, if it can be recognised, and the last ones that are no frames. */
export function errorLines(printed: string): string[] {
  const text = `${printed.replaceAll(/\r\n?/g, '\n')}\n`;
  const start = [...text.matchAll(START)].at(-1);
  const [error, ...rest] = start === undefined ? [] : linesOf(text.slice(start.index + start[0].length));
  if (error === undefined || rest.length > MAX_LINES_AFTER_START) return withoutTrace(text);
  return [error, ...rest.slice(1 - MAX_LINES)];
}
