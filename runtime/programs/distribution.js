// Unpacks packages of the Linux distribution into a folder, without root and without running their scripts. The machine's own package
// client downloads them, with its mirrors, proxy and signing keys.
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { run } from './run-installer.js';

/** Undefined if the machine has neither apt nor dnf. Some Debian machines also have dnf, so apt comes first. */
export function findPackageClient() {
  if (process.platform !== 'linux') return undefined;
  return ['apt-get', 'dnf'].find((client) => spawnSync(client, ['--version'], { stdio: 'ignore' }).status === 0);
}

/** distribution.d.ts documents it. */
export function unpackPackages(client, names, folder) {
  const downloads = path.join(folder, 'downloads');
  mkdirSync(downloads, { recursive: true });
  try {
    (client === 'dnf' ? unpackRpms : unpackDebs)(names, downloads, folder);
  } finally {
    rmSync(downloads, { recursive: true, force: true });
  }
  symlinkSync('usr/bin', path.join(folder, 'bin'));
}

function filesIn(folder, extension) {
  return readdirSync(folder).flatMap((name) => (name.endsWith(extension) ? [path.join(folder, name)] : []));
}

/** An agent waits for these downloads at every start until one succeeds, also behind a firewall that drops its packets. */
const SILENCE_SECONDS = 15;
const APT_LIMITS = ['-o', `Acquire::http::Timeout=${SILENCE_SECONDS}`, '-o', 'Acquire::Retries=0'];
const DNF_LIMITS = [`--setopt=timeout=${SILENCE_SECONDS}`, '--setopt=retries=1'];

/** The hooks of an update write to folders of root. */
const PRIVATE_LISTS = (folder) => `
Dir::State::Lists "${folder}/lists";
Dir::Cache "${folder}";
${['Pre-Invoke', 'Post-Invoke', 'Post-Invoke-Success', 'Post-Invoke-Stats'].map((hook) => `#clear APT::Update::${hook};`).join('\n')}
#clear Acquire::IndexTargets::deb::DEP-11;
#clear Acquire::IndexTargets::deb::Contents-deb;
Acquire::Languages "none";
`;

/** apt checks a package against the hash in its list, and the list against the distribution's signature. */
function unpackDebs(names, downloads, folder) {
  const download = (...options) =>
    run('apt-get', [...options, ...APT_LIMITS, '-o', 'APT::Get::AllowUnauthenticated=false', 'download', ...names], { cwd: downloads });
  try {
    download();
  } catch {
    // The machine's lists are missing, as in a container, or name a version that the mirror has replaced. Only root can update them.
    const settings = path.join(downloads, 'apt.conf');
    mkdirSync(path.join(downloads, 'lists', 'partial'), { recursive: true });
    writeFileSync(settings, PRIVATE_LISTS(downloads));
    // One source that fails, such as a vendor's, fails the update although the other lists are there.
    const { stderr } = spawnSync('apt-get', ['-c', settings, ...APT_LIMITS, '-qq', 'update'], { encoding: 'utf8' });
    try {
      download('-c', settings);
    } catch (error) {
      throw new Error(`${stderr.split('\n', 1)[0]}\n${error.message}`.trim());
    }
  }
  for (const file of filesIn(downloads, '.deb')) run('dpkg-deb', ['--extract', file, folder]);
}

function unpackRpms(names, downloads, folder) {
  run('dnf', ['download', '--arch', process.arch === 'arm64' ? 'aarch64' : 'x86_64', '--destdir', downloads, ...names, ...DNF_LIMITS]);
  for (const file of filesIn(downloads, '.rpm')) {
    // `dnf download` checks no signature, and rpmkeys also succeeds for a package that has none.
    const verdict = run('rpmkeys', ['--checksig', file], { env: { ...process.env, LC_ALL: 'C' } });
    if (!verdict.trimEnd().endsWith(' signatures OK')) throw new Error(`${path.basename(file)} is not signed by a key of this machine`);
    run('/bin/sh', ['-c', 'rpm2archive - <"$1" >"$1.tgz" && tar -xzf "$1.tgz" -C "$2"', 'sh', file, folder]);
  }
}
