import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

/** Reads the configuration files of package managers. */

/** The builder's machine, which tests replace. */
export interface BuilderMachine {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly home: string;
  /** Undefined if the file cannot be read. */
  read(file: string): string | undefined;
}

export function builderMachine(): BuilderMachine {
  return { env: process.env, home: homedir(), read: readIfPossible };
}

export function readIfPossible(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return undefined;
  }
}

/** The error's message names a file or a variable, and never quotes a value, which may contain a password. */
export class SettingsError extends Error {}

export function configFolder({ env, home }: BuilderMachine): string {
  return env['XDG_CONFIG_HOME'] || path.join(home, '.config');
}

/** Parses the files that exist, in their order. */
export function parseFiles<T>(machine: BuilderMachine, files: readonly (string | undefined)[], parse: (text: string) => T): T[] {
  return [...new Set(files)].flatMap((file) => {
    const text = file ? machine.read(file) : undefined;
    try {
      return text === undefined ? [] : [parse(text)];
    } catch {
      throw new SettingsError(`${file} is not valid`);
    }
  });
}

/** Fills in `${NAME}`. */
export function expand(text: string, { env }: BuilderMachine): string {
  return text.replaceAll(/\$\{(\w+)\??\}/g, (_, name: string) => env[name] ?? '');
}

export function words(text: string | undefined, separator = /[\s,]+/): string[] {
  return (text ?? '').split(separator).filter((word) => word !== '');
}

/** The INI dialects of pip and npm. Keys are `section.key`, or `key` before the first section. An indented line continues a value. */
export function parseIni(text: string): Map<string, string> {
  const values = new Map<string, string>();
  let section = '';
  let key = '';
  for (const line of text.split(/\r?\n/).filter((each) => !/^\s*([#;]|$)/.test(each))) {
    const heading = /^\[(.*)\]\s*$/.exec(line)?.[1];
    // In pip's files a colon may stand for the equals sign. npm's keys contain colons.
    const [, name, value = ''] = (section === '' ? /^\s*([^=]+?)\s*=\s*(.*?)\s*$/ : /^([\w-]+)\s*[=:]\s*(.*?)\s*$/).exec(line) ?? [];
    if (heading !== undefined) section = `${heading}.`;
    else if (name !== undefined) values.set((key = section + name), value.replace(/^(["'])(.*)\1$/, '$2'));
    else if (section !== '') values.set(key, `${values.get(key) ?? ''}\n${line.trim()}`);
  }
  return values;
}
