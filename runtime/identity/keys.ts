import { createPrivateKey, createPublicKey, randomBytes, sign, type KeyObject } from 'node:crypto';
import {
  closeSync,
  constants,
  fstatSync,
  fsyncSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  type Stats,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';

import { GridError, ifPossible } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

/**
 * The identity of a process: an Ed25519 key in a PKCS#8 PEM file of mode 0600, in a folder of mode 0700, both owned by the process's user.
 * The permissions are checked at every start. A file that others can read is refused, because its secret may already have leaked.
 *
 * The file is created atomically: it is written and synced under a temporary name and then linked. If another process linked its file
 * first, that key is used. Windows has no such modes or owners; there the folder's access control list protects the key.
 */

/** An Ed25519 key that does not expose its secret. It uses Node's constant-time signing (RFC 8032). */
export interface KeyPair {
  /** 64 lower-case hex digits. */
  readonly publicKey: string;
  /** Returns the 64-byte signature of these bytes. It is deterministic. */
  sign(bytes: Uint8Array): Uint8Array;
}

/** DER of a PKCS#8 private key for Ed25519 up to the seed's 32 bytes (RFC 8410). */
const PKCS8_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex');
const NAME = /^[a-z0-9][a-z0-9-]*$/;
const DAMAGE_FIXES: Readonly<Record<string, string>> = {
  'grid.key': 'Restore it from a backup, or start the coordinator, which writes it again from its database.',
  'secrets.key': 'Put your copy of it back; or remove it, and set all secrets again.',
};
const POSIX = process.getuid !== undefined;

/** Generates a key. `random` returns that many unpredictable bytes; tests inject it to get the same key twice. */
export function generateKeyPair(random: (count: number) => Uint8Array = randomBytes): KeyPair {
  return keyPairOf(privateKeyFromSeed(random(32)));
}

/** The private key that RFC 8032 derives from 32 secret bytes. */
function privateKeyFromSeed(seed: Uint8Array): KeyObject {
  if (seed.length !== 32) throw new RangeError(`an Ed25519 seed has 32 bytes, not ${seed.length}`);
  return createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, seed]), format: 'der', type: 'pkcs8' });
}

const secrets = new WeakMap<KeyPair, KeyObject>();

/** Exposes the private key for Node's TLS, which needs the key itself and accepts no signing callback. */
export function privateKeyOf(pair: KeyPair): KeyObject {
  const key = secrets.get(pair);
  if (key === undefined) throw new TypeError('the key pair was not made here');
  return key;
}

function keyPairOf(privateKey: KeyObject): KeyPair {
  const spki = createPublicKey(privateKey).export({ format: 'der', type: 'spki' });
  const pair: KeyPair = { publicKey: spki.subarray(-32).toString('hex'), sign: (bytes) => sign(null, bytes, privateKey) };
  secrets.set(pair, privateKey);
  return pair;
}

export interface KeyFileOptions {
  /** Returns that many unpredictable bytes. */
  readonly random?: (count: number) => Uint8Array;
  /** The user who must own the folder and the file. The default is the user of this process. */
  readonly uid?: number | undefined;
}

/**
 * The key in `<folder>/<name>.key`; makes folder and key when they are missing.
 *
 * @param name lower-case letters, digits and dashes
 * @throws GridError INSECURE_KEY when others can reach the file or the folder, or somebody else owns one of them;
 *   BAD_CONFIGURATION when the file does not hold an Ed25519 key, or the folder is not one.
 */
export function loadOrCreateKey(
  folder: string,
  name: string,
  { random = randomBytes, uid = process.getuid?.() }: KeyFileOptions = {},
): KeyPair {
  if (!NAME.test(name))
    throw new GridError('BAD_CONFIGURATION', `"${name}" cannot be the name of a key: use lower-case letters, digits and dashes`);
  const absoluteFolder = resolve(folder);
  makeFolder(absoluteFolder, uid);
  const file = join(absoluteFolder, `${name}.key`);
  const key = read(file, uid) ?? create(file, privateKeyFromSeed(random(32))) ?? read(file, uid);
  if (key === null) throw new GridError('CONFLICT', `the key file ${file} vanished while it was being made`, { fix: 'Start again.' });
  removeLeftovers(file);
  return keyPairOf(key);
}

/**
 * Loads a key that several processes share. `agree` receives the 32 secret bytes of the folder's key, or of a new one, and returns the
 * first secret that any process offered. A folder without a key stores that secret.
 *
 * @throws GridError CONFLICT if the folder has a different key; and what `loadOrCreateKey` throws
 */
export async function shareKey(folder: string, name: string, agree: (secret: Uint8Array) => Promise<Uint8Array>): Promise<KeyPair> {
  const absoluteFolder = resolve(folder);
  const file = join(absoluteFolder, `${name}.key`);
  makeFolder(absoluteFolder, process.getuid?.());
  const own = read(file, process.getuid?.());
  const offered = own === null ? randomBytes(32) : own.export({ format: 'der', type: 'pkcs8' }).subarray(-32);
  const agreed = await agree(offered);
  const key = loadOrCreateKey(folder, name, { random: () => agreed });
  if (key.publicKey === keyPairOf(privateKeyFromSeed(agreed)).publicKey) return key;
  throw new GridError('CONFLICT', `the key ${file} is not that of the grid in this database`, {
    fix: 'To join that grid, start with an empty data folder. To keep your own grid, set DATABASE_URL to its database. If the file is damaged, move it away: the database has a copy.',
  });
}

/** Whether the key's file exists, and holds no key. */
export function isKeyDamaged(folder: string, name: string): boolean {
  const file = join(folder, `${name}.key`);
  const pem = ifPossible(() => readFileSync(file));
  return pem !== undefined && ifPossible(() => parse(pem, file)) === undefined;
}

function makeFolder(folder: string, uid: number | undefined): void {
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
  } catch (cause) {
    throw new GridError('BAD_CONFIGURATION', `cannot create the key folder ${folder}`, {
      fix: 'Choose a folder that this user can create.',
      cause,
    });
  }
  checkAccess(statSync(folder), folder, '700', uid);
}

/** Returns null if there is no such file. It checks and reads through one descriptor, and follows no link. */
function read(file: string, uid: number | undefined): KeyObject | null {
  let descriptor: number;
  try {
    descriptor = openSync(file, constants.O_RDONLY | (constants.O_NOFOLLOW ?? 0));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return null;
    if (code === 'ELOOP')
      throw new GridError('INSECURE_KEY', `the key file ${file} is a symbolic link`, {
        fix: `Put the key itself there, with: chmod 600 ${shellWord(file)}`,
      });
    // Another user's file cannot be opened, and naming its owner helps more than EACCES.
    if (code === 'EACCES') checkAccess(lstatSync(file), file, '600', uid);
    throw error;
  }
  try {
    const stats = fstatSync(descriptor);
    if (!stats.isFile()) throw new GridError('BAD_CONFIGURATION', `${file} is not a file`);
    checkAccess(stats, file, '600', uid);
    return parse(readFileSync(descriptor), file);
  } finally {
    closeSync(descriptor);
  }
}

function parse(pem: Buffer, file: string): KeyObject {
  const fix =
    DAMAGE_FIXES[basename(file)] ?? 'Restore it from a backup; or remove it to start with a new identity, which has to be enrolled again.';
  let key: KeyObject;
  try {
    key = createPrivateKey(pem);
  } catch (cause) {
    throw new GridError('BAD_CONFIGURATION', `the key file ${file} does not hold a private key in PEM form`, { fix, cause });
  }
  if (key.asymmetricKeyType !== 'ed25519') throw new GridError('BAD_CONFIGURATION', `the key in ${file} is not an Ed25519 key`, { fix });
  return key;
}

function checkAccess(stats: Stats, path: string, mode: '600' | '700', uid: number | undefined): void {
  if (uid === undefined) return;
  if (stats.uid !== uid) {
    throw new GridError('INSECURE_KEY', `${path} belongs to user ${stats.uid}, not to user ${uid} who runs this process`, {
      fix: `Run: chown ${uid} ${shellWord(path)} && chmod ${mode} ${shellWord(path)}`,
    });
  }
  if ((stats.mode & 0o077) !== 0) {
    const found = (stats.mode & 0o777).toString(8).padStart(3, '0');
    // Every file has this mode on a Windows drive in WSL.
    const otherwise = found === '777' ? '; if its file system keeps no modes, choose another folder with --data or --state' : '';
    throw new GridError('INSECURE_KEY', `${path} is open to other users (mode ${found})${otherwise}`, {
      fix: `Run: chmod ${mode} ${shellWord(path)}`,
    });
  }
}

/** Returns null if another process created the file first. */
function create(file: string, key: KeyObject): KeyObject | null {
  const temporary = `${temporaryPrefix(file)}${randomBytes(8).toString('hex')}`;
  // Node ignores `flush` for a string.
  writeFileSync(temporary, Buffer.from(key.export({ format: 'pem', type: 'pkcs8' })), { flag: 'wx', mode: 0o600, flush: true });
  try {
    linkSync(temporary, file);
  } catch (error) {
    // ENOENT: the process that was first has already removed our temporary file.
    if (['EEXIST', 'ENOENT'].includes((error as NodeJS.ErrnoException).code ?? '')) return null;
    throw error;
  } finally {
    rmSync(temporary, { force: true });
  }
  syncFolder(dirname(file));
  return key;
}

/** A hidden file beside the key, because a hard link cannot cross file systems. */
const temporaryPrefix = (file: string): string => join(dirname(file), `.${basename(file)}.new-`);

/** Removes temporary copies of the key, left by a process that died between writing and unlinking. */
function removeLeftovers(file: string): void {
  const prefix = temporaryPrefix(file);
  for (const entry of readdirSync(dirname(file))) {
    const path = join(dirname(file), entry);
    if (path.startsWith(prefix)) rmSync(path, { force: true });
  }
}

/** Makes the new name durable. Windows cannot sync a folder and does not need to. */
function syncFolder(folder: string): void {
  if (!POSIX) return;
  const descriptor = openSync(folder, constants.O_RDONLY);
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
