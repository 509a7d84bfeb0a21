import { spawnSync } from 'node:child_process';

import { expect, it } from 'vitest';

import { FUNCTIONS, OFFSETS, STRUCTS, TYPES, WIN } from '#runtime/os/windows/declarations.ts';
import { loadWin32 } from '#runtime/os/windows/win32.ts';

/** Compiles what CorpGrid declares about Windows against mingw-w64's headers. A declaration that differs from theirs is an error. */

const { koffi } = loadWin32();
const HEADERS = [
  'winsock2.h',
  'ws2ipdef.h',
  'windows.h',
  'iphlpapi.h',
  'aclapi.h',
  'userenv.h',
  'sddl.h',
  'winhttp.h',
  'winternl.h',
  'powrprof.h',
  'wtsapi32.h',
].map((name) => `#include <${name}>`);
/** Exported by ntdll.dll, but in no header. */
const UNDOCUMENTED = ['NTSTATUS NtSuspendProcess(HANDLE);', 'NTSTATUS NtResumeProcess(HANDLE);'];
/** Debian 12's headers lack these, so they are not checked independently. */
const NEWER = [
  'typedef struct { int ConnectivityLevel, ConnectivityCost; BOOLEAN ApproachingDataLimit, OverDataLimit, Roaming; } NL_NETWORK_CONNECTIVITY_HINT;',
  'DWORD GetNetworkConnectivityHint(NL_NETWORK_CONNECTIVITY_HINT *);',
  'enum { NetworkConnectivityCostHintFixed = 2 };',
];
const assert = (condition: string): string => `_Static_assert(${condition}, "${condition}");`;

function compile(lines: readonly string[]): string {
  const flags = ['-fsyntax-only', '-w', '-D_WIN32_WINNT=0x0A00', '-DNTDDI_VERSION=0x0A000007', '-x', 'c', '-'];
  const { error, stderr } = spawnSync('x86_64-w64-mingw32-gcc', flags, { input: [...HEADERS, ...lines].join('\n'), encoding: 'utf8' });
  return error?.message ?? stderr;
}

it('all types, members, prototypes and constants agree with the headers', () => {
  const sizes = [...Object.values(TYPES).flat(), ...Object.keys(STRUCTS)].map((name) => assert(`sizeof(${name}) == ${koffi.sizeof(name)}`));
  const members = Object.entries(STRUCTS).flatMap(([name, fields]) =>
    Object.entries(fields).map(([field, type]) =>
      assert(`offsetof(${name}, ${field}) == ${koffi.offsetof(name, field)} && sizeof(((${name} *)0)->${field}) == ${koffi.sizeof(type)}`),
    ),
  );
  const offsets = Object.entries(OFFSETS).flatMap(([name, fields]) =>
    Object.entries(fields).map(([field, offset]) => assert(`offsetof(${name}, ${field}) == ${offset}`)),
  );
  const prototypes = Object.values(FUNCTIONS).flatMap((functions) =>
    // The first line fails if the headers lack the function.
    Object.entries(functions).map(([name, [result, parameters]]) => `${assert(`sizeof(&${name}) == 8`)} ${result} ${name}(${parameters});`),
  );
  const constants = Object.entries(WIN).map(([name, value]) => assert(`(DWORD)(${name}) == ${value}u`));
  expect(compile([...UNDOCUMENTED, ...NEWER, ...sizes, ...members, ...offsets, ...prototypes, ...constants])).toBe('');
});

it('a wrong prototype would be noticed', () => {
  expect(compile(['BOOL TerminateJobObject(HANDLE, SIZE_T);'])).toContain('conflicting types');
});
