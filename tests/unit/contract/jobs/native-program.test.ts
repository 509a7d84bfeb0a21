import { describe, expect, it } from 'vitest';

import { PROGRAM_HEAD_BYTES, readProgram } from '#contract/jobs/native-program.ts';

/** The first bytes of an ELF file, as elf.h has them. */
function elf({
  wide = 2,
  order = 1,
  type = 3,
  machine = 62,
}: { wide?: number; order?: number; type?: number; machine?: number } = {}): Buffer {
  const head = Buffer.alloc(PROGRAM_HEAD_BYTES);
  head.write('\x7fELF', 'latin1');
  head.set([wide, order, 1], 4);
  head.writeUInt16LE(type, 16);
  head.writeUInt16LE(machine, 18);
  return head;
}

const NONE = 'this is neither a Linux program (ELF) nor a script that begins with #! and the path of its interpreter';

describe('a native program', () => {
  it.each([
    ['one for x64', elf(), 'x64'],
    ['one for ARM that is not position-independent', elf({ type: 2, machine: 183 }), 'arm64'],
    ['a script', Buffer.from('#!/usr/bin/env python3\nprint(1)\n'), null],
    ['a script with a space', Buffer.from('#! /bin/sh'), null],
  ])('is recognised by its first bytes: %s', (_what, head, arch) => {
    expect(readProgram(head)).toEqual({ ok: true, arch });
  });

  it.each([
    ['nothing', Buffer.alloc(0), NONE],
    ['text', Buffer.from('print(1)\n'.repeat(10)), NONE],
    ['an interpreter without its path', Buffer.from('#!python3\n'), NONE],
    [
      'a script that was saved on Windows',
      Buffer.from('#!/usr/bin/python3\r\nprint(1)\r\n'),
      'its first line has a Windows line ending (CR LF), which Linux reads as part of the interpreter name: save it with LF',
    ],
    ['the beginning of a program', elf().subarray(0, 20), NONE],
    ['a WebAssembly module', Buffer.from('\0asm\x01\0\0\0', 'latin1'), 'this is a WebAssembly module: remove `kind: process`'],
    ['one for Windows', Buffer.from('MZ\x90\0'.padEnd(64), 'latin1'), 'this is a program for Windows: programs run on Linux machines'],
    ['one of 32 bits', elf({ wide: 1, machine: 3 }), 'the program is built for a processor other than x64 or arm64'],
    ['one for RISC-V', elf({ machine: 243 }), 'the program is built for a processor other than x64 or arm64'],
    ['an object file', elf({ type: 1 }), 'this is an object file, not a program: link it'],
  ])('is refused with a helpful message: %s', (_what, head, reason) => {
    expect(readProgram(head)).toEqual({ ok: false, reason });
  });
});
