import { promisify } from 'node:util';
import { gzip } from 'node:zlib';

import { encodeListing, sortEntries } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';

import { type Manifest, PACKAGE_MAGIC } from './open-package.ts';
import { agentPackageContents, type PackageContents } from './package-files.ts';

/** The oldest Node that can start an agent package, which then fetches the Node that it needs (bin/machine/pinned-node.ts). */
const STARTING_NODE = 24;

export interface PackOptions extends Pick<Manifest, 'version' | 'createdAt'> {
  readonly key: KeyPair;
  /** Default: the agent of this installation. */
  readonly contents?: PackageContents;
  /** Receives what the package lacks, and why. */
  readonly warn?: (message: string) => void;
}

/** Builds and signs an agent package (open-package.ts). Equal files and options give equal bytes. */
export async function packAgent({ key, version, createdAt, contents, warn = () => undefined }: PackOptions): Promise<Buffer> {
  const { entry, files } = contents ?? (await agentPackageContents(warn));
  const read = [...files].map(([name, bytes]) => {
    return { type: 'file', path: name, size: bytes.length, sha256: sha256Hex(bytes), executable: false, bytes } as const;
  });
  const entries = sortEntries(read);
  const compressed = await promisify(gzip)(Buffer.concat([encodeListing(entries), ...entries.map(({ bytes }) => bytes)]));
  const manifest: Manifest = { version, createdAt, nodeMajor: STARTING_NODE, entry, sha256: sha256Hex(compressed) };
  const signed = Buffer.from(`${PACKAGE_MAGIC}${JSON.stringify(manifest)}\n`);
  return Buffer.concat([signed, Buffer.from(`${Buffer.from(key.sign(signed)).toString('hex')}\n`), compressed]);
}
