import { mkdtemp, readFile, rm } from 'node:fs/promises';
import path from 'node:path';

import { downloadTo } from '#agent/bundle/fetch-object.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { syncFile } from '#runtime/os/durable-file.ts';
import { MAX_AGENT_PACKAGE_BYTES } from '#contract/agent/agent-update.ts';
import type { Body } from '#contract/primitives.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { rename } from '#runtime/os/rename.ts';
import { syncFolder } from '#runtime/os/sync-folder.ts';
import { PackageError, type VerifiedPackage, verifyPackage } from '#runtime/release/open-package.ts';

import { type Machine, releaseFolder } from './machine-file.ts';

/** The fields of machine.json that select a release. */
export type StagedRelease = Pick<Machine, 'release' | 'entry' | 'signedAt'>;

const MAX_PARALLEL_SYNCS = 16;

/** Unpacks a release into its folder. With `sync`, which takes seconds on a busy disk, its files survive a power cut from then on. */
export async function unpackRelease(folder: string, verified: VerifiedPackage, { sync }: { sync: boolean }): Promise<StagedRelease> {
  const { release, manifest } = verified;
  const target = path.join(folder, releaseFolder(release));
  const draft = await mkdtemp(`${target}.draft-`);
  try {
    const files = await verified.unpack(draft);
    if (sync) {
      await mapBounded(files, MAX_PARALLEL_SYNCS, syncFile);
      await mapBounded([...new Set(files.map((file) => path.dirname(file)))], MAX_PARALLEL_SYNCS, syncFolder);
    }
    await rm(target, { recursive: true, force: true });
    await rename(draft, target);
    await syncFolder(path.dirname(target));
  } finally {
    await rm(draft, { recursive: true, force: true });
  }
  return { release, entry: `${releaseFolder(release)}/${manifest.entry}`, signedAt: manifest.createdAt };
}

/**
 * Downloads an update and unpacks it beside the running release. The machine decides by itself whether it accepts the update, because the
 * coordinator is not trusted with code that runs outside the sandbox.
 *
 * @throws PackageError, TransferError, or an error of the file system
 */
export async function stageUpdate(folder: string, machine: Machine, body: Body, transfer: Transfer): Promise<StagedRelease> {
  if (machine.releaseKey === undefined) throw new PackageError('this machine did not opt in to updates');
  if (body.sha256 === machine.release) throw new PackageError('this machine already runs that release');
  if (body.size > MAX_AGENT_PACKAGE_BYTES) throw new PackageError(`the agent package is larger than ${MAX_AGENT_PACKAGE_BYTES} bytes`);
  const download = await mkdtemp(path.join(folder, 'releases', 'download-'));
  try {
    const file = path.join(download, 'package');
    await downloadTo(file, body, transfer);
    const verified = verifyPackage(await readFile(file), machine.releaseKey);
    const { createdAt, nodeMajor } = verified.manifest;
    if (createdAt < machine.signedAt) {
      throw new PackageError(
        'the package was signed before the release that this machine runs; to downgrade, sign the older version again',
      );
    }
    if (nodeMajor > Number.parseInt(process.versions.node, 10)) {
      throw new PackageError(`the release needs Node ${nodeMajor}, and this machine has ${process.version}; run a join line on it again`);
    }
    return await unpackRelease(folder, verified, { sync: true });
  } finally {
    await rm(download, { recursive: true, force: true });
  }
}
