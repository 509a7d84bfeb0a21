import { MIB } from '../primitives.ts';

/**
 * The files that the grid runs as native programs (`kind: process`): Linux executables, and scripts with a shebang. Only the first bytes
 * are checked; the sandbox confines what the program does.
 */

/** Larger programs are refused without being read. */
export const MAX_PROGRAM_BYTES = 256 * MIB;

/** How many leading bytes the check needs. */
export const PROGRAM_HEAD_BYTES = 64;

export type ProgramArch = 'x64' | 'arm64';

export type ProgramVerdict =
  /** `arch` is the architecture that it was built for; null for a script, which runs anywhere. */
  { readonly ok: true; readonly arch: ProgramArch | null } | { readonly ok: false; readonly reason: string };

/** The magic numbers of files that are often mistaken for a Linux program. */
const OTHER_FORMATS: readonly (readonly [magic: string, reason: string])[] = [
  ['0061736d', 'this is a WebAssembly module: remove `kind: process`'],
  ['4d5a', 'this is a program for Windows: programs run on Linux machines'],
  ['cffaedfe', 'this is a program for macOS: programs run on Linux machines'],
  ['cafebabe', 'this is a program for macOS, or Java: programs run on Linux machines'],
];

/** Numbers of e_machine and e_type in elf.h. */
const ARCH_OF: ReadonlyMap<number, ProgramArch> = new Map([
  [62, 'x64'],
  [183, 'arm64'],
]);
const EXECUTABLE_TYPES: ReadonlySet<number> = new Set([2, 3]);

/** @param head at least the first PROGRAM_HEAD_BYTES of the file, or all of it */
export function readProgram(head: Uint8Array): ProgramVerdict {
  const bytes = Buffer.from(head.buffer, head.byteOffset, head.byteLength);
  const [, lineEnd] = /^#! *\/[^\r\n]*(\r?)/.exec(bytes.toString('latin1', 0, PROGRAM_HEAD_BYTES)) ?? [];
  if (lineEnd === '\r') {
    return {
      ok: false,
      reason: 'its first line has a Windows line ending (CR LF), which Linux reads as part of the interpreter name: save it with LF',
    };
  }
  if (lineEnd !== undefined) return { ok: true, arch: null };
  const magic = bytes.toString('hex', 0, 4);
  if (magic !== '7f454c46' || bytes.length < PROGRAM_HEAD_BYTES) {
    const known = OTHER_FORMATS.find(([start]) => magic.startsWith(start));
    return {
      ok: false,
      reason: known?.[1] ?? 'this is neither a Linux program (ELF) nor a script that begins with #! and the path of its interpreter',
    };
  }
  const is64BitLittleEndian = bytes.readUInt8(4) === 2 && bytes.readUInt8(5) === 1;
  const arch = is64BitLittleEndian ? ARCH_OF.get(bytes.readUInt16LE(18)) : undefined;
  if (arch === undefined) return { ok: false, reason: 'the program is built for a processor other than x64 or arm64' };
  if (!EXECUTABLE_TYPES.has(bytes.readUInt16LE(16))) return { ok: false, reason: 'this is an object file, not a program: link it' };
  return { ok: true, arch };
}
