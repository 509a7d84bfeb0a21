import { WIN } from '#runtime/os/windows/declarations.ts';
import { loadWin32 } from '#runtime/os/windows/win32.ts';

import type { MachineMarks } from '../machine-marks.ts';

const HKEY_LOCAL_MACHINE = 0xffff_ffff_8000_0002n;
const SMBIOS = Buffer.from('RSMB').readUInt32BE();
/** The types of SMBIOS structures. */
const SYSTEM = 1;
const BOARD = 2;
/** In both structures, the offset of the byte that says which string is the serial number. */
const SERIAL_AT = 7;

/** @param table a RawSMBIOSData: 8 bytes, and then structures, each with its type, its length, its fields, and strings that end in two NULs */
export function firmwareMarks(table: Buffer): MachineMarks {
  const marks: MachineMarks = {};
  for (let at = 8; at + 1 < table.length;) {
    const type = table.readUInt8(at);
    const stringsAt = at + table.readUInt8(at + 1);
    const end = table.indexOf('\0\0', stringsAt);
    if (end === -1) break;
    const fields = table.subarray(at, stringsAt);
    const serial = table.toString('latin1', stringsAt, end).split('\0')[(fields[SERIAL_AT] ?? 0) - 1]?.trim();
    if (type === SYSTEM && fields.length >= 24) marks['firmware UUID'] = [fields.toString('hex', 8, 24)];
    if (serial && (type === SYSTEM || type === BOARD)) marks[type === SYSTEM ? 'serial number' : 'board serial number'] ??= [serial];
    at = end + 2;
  }
  return marks;
}

/**
 * Reads the ids that distinguish this machine from a clone of its disk, which needs no privilege. Network adapters are left out, because
 * Node cannot tell a built-in one from that of a dock or a VPN.
 */
export function readWindowsMarks(): MachineMarks {
  const win32 = loadWin32();
  const table = Buffer.alloc(win32.call('GetSystemFirmwareTable', SMBIOS, 0, null, 0));
  win32.call('GetSystemFirmwareTable', SMBIOS, 0, table, table.length);
  const id = Buffer.alloc(256);
  const value = [HKEY_LOCAL_MACHINE, String.raw`SOFTWARE\Microsoft\Cryptography`, 'MachineGuid'];
  const hasId = win32.call('RegGetValueW', ...value, WIN.RRF_RT_REG_SZ, null, id, [id.length]) === 0;
  return { ...firmwareMarks(table), ...(hasId && { 'machine id': id.toString('utf16le').split('\0', 1) }) };
}
