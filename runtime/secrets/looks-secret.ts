import { openSync } from '#runtime/files/file-platform.ts';

import { sharedPattern } from './patterns.ts';
import { looksGenerated } from './random-values.ts';

/** Recognizes files and variables that look secret. Paths have `/` between their parts. */

/** A file is judged by this many of its first bytes. */
export const START_BYTES = 16 * 1024;
const buffer = new Uint8Array(START_BYTES);
const decoder = new TextDecoder();

const CREDENTIAL_FILE = sharedPattern('credentialFile');
const MAYBE_SECRET_FILE = sharedPattern('maybeSecretFile');
const VARIABLES_FILE = sharedPattern('variablesFile');
const SECRET_LINE = sharedPattern('secretLine');
const SECRET_WORD = sharedPattern('secretWord');
const SETTINGS_FILE = sharedPattern('settingsFile');
const SECRET_CODE = sharedPattern('secretCode');
const SETTINGS_CODE = sharedPattern('settingsCode');
const QUOTED_PASSWORD = sharedPattern('quotedPassword');
const PACKAGE_FILE = sharedPattern('packageFile');
const PRIVATE_KEY = sharedPattern('privateKey');
const ACCESS_TOKEN = sharedPattern('accessToken');
const SECRET_SETTING = sharedPattern('secretSetting');
const SECRET_NAME = sharedPattern('secretName');
const SECRET_ASSIGNMENT = sharedPattern('secretAssignment');
const SECRET_VALUES = [sharedPattern('secretValue'), sharedPattern('secretParameter'), ACCESS_TOKEN];
/** Each match of `ACCESS_TOKEN` or `SECRET_SETTING` has one of these. Most data files have none, which is much faster to find out. */
const TOKEN_MARKS = ['_', 'glpat-', 'xox', 'pypi-', 'sk-', 'AKIA', 'ASIA', 'AIza', '.eyJ', '.com/'];
/** A file such as `.env.example`, and the values in it that its user must replace. */
const TEMPLATE = /\benv(\.\w+)?\.(example|sample|template|dist)$/i;
const PLACEHOLDERS = [
  /([a-z]+[-_ ]){0,3}((change|replace)[-_ ]?(me|this)|your|example|placeholder|dummy)([-_ ][a-z]+\d?)*/,
  /<[a-z_ -]+>|\$\{\w+\}|[a-z_-]{0,8}(x{3,}|\.{3})|[a-z_-]{1,16}/,
  /[\w+]+:\/\/\w+:((pass(word)?|secret|\$\{\w+\})@[\w.:/-]+|[a-z_-]{1,16}@(localhost|127\.0\.0\.1|[a-z]+)([:/][\w/?=&-]+)?)/,
];
const PLACEHOLDER = new RegExp(`= *["']?(${PLACEHOLDERS.map(({ source }) => source).join('|')})["']?(?= *$| +#)`, 'gim');
/** A line of an `.npmrc` that can hold no credential: a switch, or a comment of plain words. */
const NPM_SWITCH = /^([a-z-]+ *= *(true|false)|[#;][a-z ,.-]*)? *$/i;
/** A long word with a letter and a digit. */
const KEY_LIKE = /(?=[\w+/=-]{0,15}\d)(?=[\w+/=-]{0,15}[a-z])[\w+/=-]{16}/i;
const TEXT_ASSIGNMENT = new RegExp(sharedPattern('textAssignment'), 'g');
const SHELL_ASSIGNMENT = /^(export )?[A-Z][A-Z\d_]* ?= ?(?!["']?(\$|(true|false|[ynm01]|yes|no|on|off)["']?$)).+$/gm;
const SETTING_MARKS = [':', '=', '<'];

/** Whether a file may be secret by its path alone, for callers that do not inspect its contents. */
export function isSecretPath(path: string): boolean {
  return CREDENTIAL_FILE.test(path) || SECRET_WORD.test(path) || MAYBE_SECRET_FILE.test(path) || VARIABLES_FILE.test(path);
}

/** Like `isSecretPath`, but a word such as "token" counts only for a file of settings. */
export function isSecretName(path: string): boolean {
  return MAYBE_SECRET_FILE.test(path) || VARIABLES_FILE.test(path) || isSecretFile(path, '');
}

/** Whether a file belongs to an installed package, such as one in `node_modules`. Its keys are public examples. */
export function isPackageFile(path: string): boolean {
  return PACKAGE_FILE.test(path);
}

/** Whether a file is never withheld, because it is a package's own. A hidden one may have been put there. */
export function isPackageSource(path: string): boolean {
  return isPackageFile(path) && !/\/\.[^/]*$/.test(path);
}

export function textOf(bytes: Uint8Array): string {
  // Windows PowerShell writes UTF-16.
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return new TextDecoder('utf-16le').decode(bytes);
  // Decoding a binary file as UTF-8 takes ten times as long as reading it.
  return bytes.includes(0) ? Buffer.from(bytes).toString('latin1') : decoder.decode(bytes);
}

/** The first `START_BYTES` of a regular file, as text. */
export function startOf(location: string): string {
  const file = openSync(location);
  try {
    return textOf(buffer.subarray(0, file.read(buffer, START_BYTES, 0)));
  } finally {
    file.close();
  }
}

/**
 * Whether a file looks secret, by its path and its `startOf`: it has the name of a credential file, a private key or a well-known token, or
 * it is a configuration file with a password or a secret-looking name. Certificates and public keys are not secret.
 */
export function isSecretFile(path: string, given: string, isExecutable = false): boolean {
  const start =
    TEMPLATE.test(path) && Buffer.byteLength(given) < START_BYTES
      ? given.replaceAll(PLACEHOLDER, (text) => (/[a-z][A-Z]/.test(text) ? text : '=""'))
      : given;
  const parts = path.split('/');
  const name = parts.at(-1) ?? '';
  const has = (mark: string): boolean => start.includes(mark);
  if (name === '.npmrc' && start !== '' && start.length < 4096 && start.split(/\r?\n/).every((line) => NPM_SWITCH.test(line))) return false;
  if (CREDENTIAL_FILE.test(path) || PRIVATE_KEY.test(start)) return true;
  const isHidden = name.startsWith('.');
  if (VARIABLES_FILE.test(name) ? hasSecretVariable(start, isHidden) : isHidden && isSecretPath(name)) return true;
  // Tools have their own names for a `.env`, such as `.dev.vars`.
  if (isHidden && !has('\0') && start.match(SHELL_ASSIGNMENT)?.some((line) => hasSecretVariable(line, false))) return true;
  if (!isPackageFile(path) && !start.includes('\0') && TOKEN_MARKS.some(has) && ACCESS_TOKEN.test(start)) return true;
  const isCode = (SECRET_CODE.test(name) || SETTINGS_CODE.test(name)) && !isPackageFile(path);
  if (isCode && QUOTED_PASSWORD.test(start)) return true;
  if (isCode && SECRET_CODE.test(name))
    return [...start.matchAll(TEXT_ASSIGNMENT)].some(([, key, value]) => SECRET_SETTING.test(`${key}=${value}`));
  if ((isExecutable && start.startsWith('#!')) || !(SETTINGS_FILE.test(path) || VARIABLES_FILE.test(name))) return false;
  // In the name of a table, a token is usually a unit of text.
  const isAboutText = /\.csv$|token[_-]\w+\.json$/i.test(name) && !KEY_LIKE.test(start);
  const words = parts.slice(-2).join('/');
  if (SECRET_WORD.test(isAboutText ? words.replaceAll(/token/gi, '') : words)) return true;
  if (!SETTING_MARKS.some(has)) return false;
  const settings = start.replaceAll(/<!--[^]*?(-->|$)/g, '').replaceAll(/^[ \t]*#.*/gm, '');
  return SECRET_SETTING.test(settings) || QUOTED_PASSWORD.test(settings);
}

/** For a file such as `.env`. A variable counts in a comment too, and in a hidden file so does whatever cannot be judged. */
function hasSecretVariable(text: string, isHidden: boolean): boolean {
  if (isHidden && (Buffer.byteLength(text) >= START_BYTES || SECRET_LINE.test(text))) return true;
  return text.split(/\r?\n/).some((line) => {
    const [, name, value = ''] = /^[#\s]*(?:export\s+)?([\w.-]{1,100})\s*=\s*(.*)$/.exec(line) ?? [];
    if (name === undefined) return isHidden && !/^\s*(#|$)/.test(line);
    return isSecretVariable(
      name,
      value
        .replace(/\s#.*/, '')
        .trim()
        .replace(/^(["'])(.*)\1$/, '$2'),
    );
  });
}

/** Whether an environment variable looks secret, by its name or its value. */
export function isSecretVariable(name: string, value: string): boolean {
  // The shell's PWD is the working directory.
  if (value === '' || name === 'PWD') return false;
  if (SECRET_NAME.test(name) || SECRET_ASSIGNMENT.test(`${name}=${value}`)) return true;
  // Settings such as MAX_TOKEN_LENGTH=512 have short values.
  return (SECRET_WORD.test(name) && value.length >= 8) || SECRET_VALUES.some((pattern) => pattern.test(value)) || looksGenerated(value);
}
