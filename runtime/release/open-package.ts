import { createHash, createPublicKey, verify } from 'node:crypto';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';

/**
 * Reads an agent package:
 *
 *   line 1   `corpgrid.agent.v1`
 *   line 2   the manifest, as JSON
 *   line 3   the Ed25519 signature of the first two lines, in hex
 *   rest     a file set (runtime/files/file-set.ts), compressed with gzip
 *
 * The join script downloads this file and runs it before any other code is on the machine, so it imports only Node's own modules. Nothing
 * is parsed before the signature has been checked.
 */

export const PACKAGE_MAGIC = 'corpgrid.agent.v1\n';

export interface Manifest {
  readonly version: string;
  /**
   * When it was signed, in ms since 1970. A machine refuses an update that is older than its last one. 0 in a coordinator's own package.
   */
  readonly createdAt: number;
  /** The oldest Node that starts it. */
  readonly nodeMajor: number;
  /** The path of the machine's CLI in the package. */
  readonly entry: string;
  /** The hash of the compressed file set. */
  readonly sha256: string;
}

export interface VerifiedPackage {
  /** The SHA-256 of the whole package. */
  readonly release: string;
  readonly manifest: Manifest;
  /** Writes the files into an empty folder, and returns their paths. */
  unpack(folder: string): Promise<string[]>;
}

export class PackageError extends Error {
  override readonly name = 'PackageError';
}

/** DER of a SubjectPublicKeyInfo for Ed25519 up to the key's 32 bytes (RFC 8410). */
const SPKI_PREFIX = '302a300506032b6570032100';
const NEWLINE = 0x0a;

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

/**
 * @param publicKey the key that must have signed the package, as 64 hex digits
 * @throws PackageError
 */
export function verifyPackage(bytes: Buffer, publicKey: string): VerifiedPackage {
  const signedEnd = bytes.indexOf(NEWLINE, PACKAGE_MAGIC.length) + 1;
  const headerEnd = bytes.indexOf(NEWLINE, signedEnd) + 1;
  if (bytes.toString('latin1', 0, PACKAGE_MAGIC.length) !== PACKAGE_MAGIC || signedEnd === 0 || headerEnd === 0) {
    throw new PackageError('the file is not an agent package');
  }
  const signature = bytes.toString('latin1', signedEnd, headerEnd - 1);
  const key = createPublicKey({ key: Buffer.from(SPKI_PREFIX + publicKey, 'hex'), format: 'der', type: 'spki' });
  if (!/^[0-9a-f]{128}$/.test(signature) || !verify(null, bytes.subarray(0, signedEnd), key, Buffer.from(signature, 'hex'))) {
    throw new PackageError(`the agent package is not signed by the key ${publicKey}`);
  }
  const manifest = JSON.parse(bytes.toString('utf8', PACKAGE_MAGIC.length, signedEnd)) as Manifest;
  const contents = bytes.subarray(headerEnd);
  if (sha256(contents) !== manifest.sha256) throw new PackageError('the agent package was changed after it was signed');
  return { release: sha256(bytes), manifest, unpack: (folder) => unpack(contents, folder) };
}

async function unpack(compressed: Buffer, folder: string): Promise<string[]> {
  const set = await promisify(gunzip)(compressed);
  const listingStart = set.indexOf(NEWLINE) + 1;
  let at = set.indexOf(NEWLINE, listingStart) + 1;
  const entries = JSON.parse(set.toString('utf8', listingStart, at)) as { path: string; size: number }[];
  const files: string[] = [];
  for (const entry of entries) {
    const file = path.resolve(folder, entry.path);
    if (!file.startsWith(path.resolve(folder) + path.sep)) throw new PackageError(`the agent package contains the path ${entry.path}`);
    if (path.dirname(file) !== path.dirname(files.at(-1) ?? '')) await mkdir(path.dirname(file), { recursive: true });
    await writeFile(file, set.subarray(at, (at += entry.size)), { flag: 'wx' });
    files.push(file);
  }
  return files;
}

/** `node open-package PACKAGE KEY FOLDER` unpacks the package and prints the path of its CLI, relative to the folder. */
async function main([file = '', publicKey = '', folder = '']: string[]): Promise<void> {
  try {
    const verified = verifyPackage(await readFile(file), publicKey);
    await verified.unpack(folder);
    process.stdout.write(verified.manifest.entry);
  } catch (error) {
    process.stderr.write(`corpgrid: ${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 1;
  }
}

// The bundles of the servers contain this module, and cannot have a top-level `await`.
if (import.meta.main) void main(process.argv.slice(2));
