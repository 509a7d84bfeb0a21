import { readdir, readFile, realpath } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

/** The values that tell a machine from a clone of its disk, by their names in messages. A value that the machine lacks has no entry. */
export const MachineMarks = z.record(z.string(), z.array(z.string()));
export type MachineMarks = z.infer<typeof MachineMarks>;

/** An image may keep its machine id, and some boards share one UUID, so no single value is enough. */
const FILES = {
  'machine id': 'etc/machine-id',
  'firmware UUID': 'sys/class/dmi/id/product_uuid',
  'serial number': 'sys/class/dmi/id/product_serial',
  'board serial number': 'sys/class/dmi/id/board_serial',
};

const textOf = async (file: string): Promise<string> => (await readFile(file, 'utf8').catch(() => '')).trim();

/** The permanent addresses of built-in adapters. A dock moves between machines, and virtual interfaces have no device. */
async function adapterAddresses(folder: string): Promise<string[]> {
  const addresses: string[] = [];
  for (const name of await readdir(folder).catch(() => [])) {
    const at = (file: string): string => path.join(folder, name, file);
    const device = await realpath(at('device')).catch(() => null);
    if (device === null || /\/usb\d+\//.test(device) || (await textOf(at('addr_assign_type'))) !== '0') continue;
    addresses.push(await textOf(at('address')));
  }
  return addresses.sort();
}

/**
 * Only root can read the firmware's values.
 *
 * @param root the root of /etc and /sys; tests pass a fake tree
 */
export async function readMarks(root = '/'): Promise<MachineMarks> {
  const marks: MachineMarks = { 'network adapter': await adapterAddresses(path.join(root, 'sys/class/net')) };
  for (const [name, file] of Object.entries(FILES)) marks[name] = [await textOf(path.join(root, file))];
  return Object.fromEntries(Object.entries(marks).filter(([, values]) => values.some((value) => value !== '')));
}

/** The names of the marks that both have, but with no value in common. Empty for the same machine. */
export function differingMarks(known: MachineMarks, found: MachineMarks): string[] {
  return Object.keys(found).filter((name) => known[name]?.some((value) => found[name]?.includes(value)) === false);
}
