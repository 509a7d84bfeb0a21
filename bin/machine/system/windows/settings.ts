import { readFile, writeFile } from 'node:fs/promises';

import { writeDurably } from '#runtime/os/durable-file.ts';
import { CONFIGURATION_FILE } from '#bin/commands/agent/system-agent.ts';
import { GridError } from '#runtime/errors.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';

/** The MSI's agent.conf. It has the NAME=VALUE lines of the Debian package's, but no escapes, because its paths contain backslashes. */

export type Settings = Readonly<Record<string, string>>;

const SETTING = /^[ \t]*(\w+)[ \t]*=(.*)$/gm;
const lineOf = (name: string): RegExp => new RegExp(String.raw`(?<=^(?:\ufeff|\xef\xbb\xbf)?)[ \t]*${name}[ \t]*=.*`, 'gim');

/** Windows PowerShell writes UTF-16 with a byte order mark. */
const isUtf16 = (bytes: Buffer): boolean => bytes[0] === 0xff && bytes[1] === 0xfe;

export async function readSettingsText(file = CONFIGURATION_FILE): Promise<string> {
  const bytes = (await readFile(file).catch(nullIfMissing)) ?? Buffer.alloc(0);
  return new TextDecoder(isUtf16(bytes) ? 'utf-16le' : 'utf-8').decode(bytes);
}

export function parseSettings(text: string): Settings {
  const unquoted = (value: string): string => value.trim().replace(/^(["'])((?:(?!\1).)*)\1$/, '$2');
  return Object.fromEntries([...text.matchAll(SETTING)].map(([, name = '', value = '']) => [name.toUpperCase(), unquoted(value)]));
}

/** Splits CORPGRID_OPTIONS at spaces outside quotes. @throws GridError BAD_CONFIGURATION */
export function splitOptions(text: string): string[] {
  const word = /(?:"[^"]*"|'[^']*'|[^\s"'])+/g;
  if (text.replaceAll(word, '').trim() !== '') throw new GridError('BAD_CONFIGURATION', 'a quote in CORPGRID_OPTIONS is not closed');
  return (text.match(word) ?? []).map((each) => each.replaceAll(/"([^"]*)"|'([^']*)'/g, '$1$2'));
}

/** Replaces one setting, and keeps all other lines. It needs an administrator. */
export async function writeSetting(name: string, value: string, file = CONFIGURATION_FILE): Promise<void> {
  const kept = (await readSettingsText(file)).replaceAll(lineOf(name), '').match(/.*\S.*/g) ?? [];
  await writeDurably(file, [...kept, `${name}=${value}`, ''].join('\r\n'));
}

/** Overwrites the token's line with spaces. The service cannot replace the file, and a power cut then cannot damage the other settings. */
export async function eraseToken(file = CONFIGURATION_FILE): Promise<void> {
  const bytes = await readFile(file);
  const encoding = isUtf16(bytes) ? 'utf16le' : 'latin1';
  const text = bytes.toString(encoding).replaceAll(lineOf('CORPGRID_TOKEN'), (line) => ' '.repeat(line.length));
  await writeFile(file, text, { encoding, flag: 'r+', flush: true });
}
