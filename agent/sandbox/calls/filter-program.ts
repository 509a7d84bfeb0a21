/** Assembles seccomp filters, so that an agent needs neither a library nor a compiler. */

/** Offsets in `struct seccomp_data` (linux/seccomp.h). Arguments have 64 bits, with the low half first on both architectures. */
const AT = { number: 0, architecture: 4, arguments: 16 } as const;
/** Classic BPF: load a word, compare it with a constant, return. */
export const OP = { load: 0x20, equal: 0x15, atLeast: 0x35, anyBit: 0x45, answer: 0x06 } as const;

export const ALLOW = 0x7fff0000;
export const NOTIFY = 0x7fc00000;
const KILL = 0x80000000;
export const refuse = (errno: number): number => 0x00050000 | errno;
export const ENOSYS = refuse(38);

export type FilteredArch = 'x64' | 'arm64';
/** AUDIT_ARCH_X86_64 and AUDIT_ARCH_AARCH64. */
const ARCHITECTURE: Readonly<Record<FilteredArch, number>> = { x64: 0xc000003e, arm64: 0xc00000b7 };

/** Newer calls return ENOSYS until they have been reviewed. Those of the x32 ABI have higher numbers too. */
const NEWEST_REVIEWED_SYSCALL = 462;

/** From the kernel's tables: arch/x86/entry/syscalls/syscall_64.tbl and include/uapi/asm-generic/unistd.h. */
export type Calls = Readonly<Record<string, readonly [x64: number | null, arm64: number | null]>>;

export type Instruction = readonly [operation: number, whenTrue: number, whenFalse: number, constant: number];
/** `body` runs for those calls, and ends with an answer on every path. The first rule for a call decides. */
export type Rule = readonly [calls: Calls, body: readonly Instruction[]];

export const answer = (what: number): Instruction => [OP.answer, 0, 0, what];
const load = (offset: number): Instruction => [OP.load, 0, 0, offset];
export const loadArgument = (index: number): Instruction => load(AT.arguments + 8 * index);
export const answerIf = (test: number, constant: number, what: number): Instruction[] => [[test, 0, 1, constant], answer(what)];

/** The error with which an instruction refuses a call, or 0. */
export function errnoOf([operation, , , constant]: Instruction): number {
  return operation === OP.answer && constant === refuse(constant & 0xffff) ? constant & 0xffff : 0;
}

export function always(what: number, ...groups: Calls[]): Rule {
  return [Object.fromEntries(groups.flatMap((calls) => Object.entries(calls))), [answer(what)]];
}

export function byArgument(calls: Calls, index: number, values: readonly number[], matching: number, otherwise: number): Rule {
  return [calls, [loadArgument(index), ...values.flatMap((value) => answerIf(OP.equal, value, matching)), answer(otherwise)]];
}

/** The calls that this architecture has. */
export function numbered(arch: FilteredArch, calls: Calls): { readonly name: string; readonly number: number }[] {
  return Object.entries(calls).flatMap(([name, [x64, arm64]]) => {
    const number = arch === 'x64' ? x64 : arm64;
    return number === null ? [] : { name, number };
  });
}

function instructionsOf(arch: FilteredArch, [calls, body]: Rule): Instruction[] {
  const tests = numbered(arch, calls).map(({ number }, n, all): Instruction => {
    const later = all.length - 1 - n;
    return [OP.equal, later, later === 0 ? body.length : 0, number];
  });
  return tests.length === 0 ? [] : [...tests, ...body];
}

export function assemble(arch: FilteredArch, rules: readonly Rule[]): Buffer {
  const program: readonly Instruction[] = [
    load(AT.architecture),
    [OP.equal, 1, 0, ARCHITECTURE[arch]],
    answer(KILL),
    load(AT.number),
    ...answerIf(OP.atLeast, NEWEST_REVIEWED_SYSCALL + 1, ENOSYS),
    ...rules.flatMap((rule) => instructionsOf(arch, rule)),
    answer(ALLOW),
  ];
  const bytes = Buffer.alloc(program.length * 8);
  for (const [n, [operation, whenTrue, whenFalse, constant]] of program.entries()) {
    bytes.writeUInt16LE(operation, n * 8);
    bytes.writeUInt8(whenTrue, n * 8 + 2);
    bytes.writeUInt8(whenFalse, n * 8 + 3);
    bytes.writeUInt32LE(constant >>> 0, n * 8 + 4);
  }
  return bytes;
}
