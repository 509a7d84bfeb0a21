import { mkdtemp, realpath, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { DamagedFileError } from '#agent/bundle/file-snapshot.ts';
import { completeOutput, type UncheckedResult } from '#agent/drivers/complete-output.ts';
import type { Driver, DriverContext, PreparedAttempt } from '#agent/drivers/driver.ts';
import { oneLine } from '#agent/drivers/one-line.ts';
import { createStandIn, type StandIn } from '#agent/environments/stand-in.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import {
  type BuildOrder,
  CROSS_BUILDS,
  ENVIRONMENT_BUILDS,
  type EnvironmentRequest,
  imageOf,
} from '#contract/environments/environment-request.ts';
import { explainIssues } from '#contract/explain.ts';
import { removeLargeTree } from '#runtime/os/remove-tree.ts';

import { BuildFailure } from './build-failure.ts';
import { type BuildStep, progressAfter, stepTimesLine } from './build-progress.ts';
import { BuildWorkspace } from './build-workspace.ts';
import { activate, condaInstallation, solveConda } from './conda.ts';
import { finishCrossBuild, startCrossBuild } from './cross-build.ts';
import { finishTree } from './finish-tree.ts';
import { pullImage } from './image.ts';
import type { Install } from './installation.ts';
import { BuildLayers, type LayerKind, ReuseError } from './layers/build-layers.ts';
import { installNpm } from './npm.ts';
import { packBuild } from './pack-build.ts';
import { installPip } from './pip.ts';
import { builderMachine, type BuilderMachine, SettingsError } from './sources/settings.ts';

/** Adds builds to the process driver, which runs their commands. A build's output is the archive of its environment. */
export function withBuilds(
  driver: Required<Driver>,
  context: DriverContext,
  machine: () => BuilderMachine = builderMachine,
): Required<Driver> {
  /** The removals in progress, for which no vote waits. Anything that they fail to delete is deleted at the agent's next start. */
  let removals: Promise<unknown> = Promise.resolve();

  async function build(request: PreparedAttempt, order: BuildOrder, notReused: readonly LayerKind[] = []): Promise<UncheckedResult> {
    try {
      return await tryBuild(request, order, notReused);
    } catch (error) {
      if (!(error instanceof ReuseError)) throw error;
      request.log?.('stderr', Buffer.from(`corpgrid: ${error.message}\n`));
      await removals;
      return build(request, order, [...notReused, error.kind]);
    }
  }

  async function tryBuild(request: PreparedAttempt, order: BuildOrder, notReused: readonly LayerKind[]): Promise<UncheckedResult> {
    const { request: wanted, platform } = order;
    const folder = await realpath(await mkdtemp(path.join(context.trialFolder, 'build-')));
    let standIn: StandIn | undefined;
    let layers: BuildLayers | undefined;
    try {
      if (context.sandbox.bindsInPlace === true) standIn = await createStandIn();
      const workspace = await BuildWorkspace.create({
        folder,
        standIn: standIn?.folder,
        request,
        platform,
        machine: machine(),
        run: (step) => driver.run(step),
      });
      const target = { platform, output: request.outputPath };
      const image = imageOf(wanted);
      const { cache, hasMounts, isCross } = workspace;
      if (cache?.layers && hasMounts && !isCross) layers = new BuildLayers(workspace, cache, cache.layers, notReused);
      const started = performance.now();
      const ends = new Map<BuildStep, number>();
      const done = (step: BuildStep): void => {
        ends.set(step, performance.now() - started);
        request.log?.('stderr', Buffer.from(progressAfter(wanted, step)));
      };
      const { lock, variables } =
        image === undefined
          ? await installPackages(workspace, layers, wanted, done)
          : { lock: { image: await pullImage(workspace, image) } };
      const contents =
        variables === undefined
          ? { ociLayout: workspace.tree }
          : { folder: workspace.tree, layout: 'prefix' as const, variables, hashes: await layers?.hashes() };
      if (image === undefined) await workspace.relocate();
      done(image === undefined ? 'finish' : 'pull');
      workspace.note('packing the environment');
      await packBuild(context, request, folder, { ...target, ...contents, lock: lockText({ version: 1, platform, ...lock }) });
      workspace.note(stepTimesLine(wanted, ends.set('pack', performance.now() - started)));
      workspace.note('storing the environment in the grid');
      return { ok: true, seconds: workspace.seconds };
    } catch (error) {
      if (request.signal.aborted) return { ok: false, reason: 'stopped' };
      if (error instanceof BuildFailure) return { ok: false, reason: oneLine(error.message), machineFailed: error.isMachineFault };
      if (error instanceof SettingsError)
        return { ok: false, reason: oneLine(`on the builder, ${error.message}. Fix: an admin must correct it`) };
      if (error instanceof ReuseError || error instanceof DamagedFileError || (error instanceof Error && 'syscall' in error)) throw error;
      return { ok: false, reason: oneLine(`a package manager printed what this agent cannot read: ${String(error)}`) };
    } finally {
      const remove = (): Promise<void> => removeLargeTree(folder);
      removals = removals.then(() => layers?.release(remove) ?? remove()).catch(() => undefined);
      await Promise.all([standIn?.remove(), request.buildCache?.trim()]);
    }
  }

  return {
    ...driver,
    async close() {
      await driver.close();
      await removals;
    },
    async fingerprint() {
      const found = await driver.fingerprint();
      // A Mac builds only for itself: its file system ignores letter case.
      const features = process.platform === 'linux' ? [ENVIRONMENT_BUILDS, CROSS_BUILDS] : [ENVIRONMENT_BUILDS];
      return found.state === 'healthy' && process.platform !== 'win32'
        ? { ...found, features: [...(found.features ?? []), ...features] }
        : found;
    },
    run(request) {
      const order = request.process?.build;
      return order === undefined ? driver.run(request) : completeOutput(request, () => build(request, order));
    },
  };
}

/** Each package manager first resolves its part of the lock, unless the request has one, and then installs exactly that. */
async function installPackages(
  workspace: BuildWorkspace,
  layers: BuildLayers | undefined,
  request: EnvironmentRequest,
  done: (step: BuildStep) => void,
): Promise<{ lock: object; variables?: Record<string, string> }> {
  const install: Install = (installation) => {
    const run: typeof installation.run = async (missing, isAddition) => {
      await installation.run(missing, isAddition);
      if (!workspace.isCross) await finishTree(workspace, { compiles: true });
    };
    return layers?.install({ ...installation, run }) ?? run(installation.packages, false);
  };
  const conda = request.lock?.conda ?? (await workspace.target.raisedFor(() => solveConda(workspace, request)));
  done('solve');
  const variables = workspace.isCross
    ? await startCrossBuild(workspace, conda)
    : await install(condaInstallation(workspace, conda)).then(() => activate(workspace));
  done('conda');
  const active = { ...variables, PATH: `${variables['PATH']}:/usr/bin:/bin:/usr/local/bin` };
  const pip = (request.lock?.pip ?? request.pip) && (await installPip(workspace, request, active, install));
  done('pip');
  const npm = (request.lock?.npm ?? request.npm) && (await installNpm(workspace, request, active, install));
  if (npm !== undefined) variables['PATH'] += `:${ENVIRONMENT_PATH}/node_modules/.bin`;
  done('npm');
  // On Windows, Python is in the top folder, and would take the folder above for its prefix. The flag refuses a link of a package.
  const isWindows = workspace.platform.startsWith('win32');
  if (request.isolated && !isWindows)
    await writeFile(path.join(workspace.tree, 'pyvenv.cfg'), 'include-system-site-packages = false\n', { flag: 'wx' });
  const lock = { minSystem: workspace.target.minSystem, conda, pip, npm };
  const isolation = request.isolated && isWindows ? { PYTHONNOUSERSITE: '1' } : undefined;
  if (workspace.isCross) return { lock, variables: { ...(await finishCrossBuild(workspace)), ...isolation } };
  await finishTree(workspace);
  return { lock, variables };
}

function lockText(lock: object): string {
  const { data, error } = EnvironmentLock.safeParse(lock);
  if (error === undefined) return JSON.stringify(data);
  const { path: field, message } = explainIssues(error);
  throw new BuildFailure(
    `the packages cannot be locked: ${field}: ${message}. Fix: ask for fewer packages, and only for those of the builder’s sources`,
  );
}
