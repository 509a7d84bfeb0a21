import { Argument, type Command } from 'commander';

import { engineFolder, type EngineName, ENGINES, isEngineInstalled } from '#agent/engines/engines.ts';
import { installEngine } from '#agent/engines/install-engine.ts';
import { cxxRuntime } from '#agent/engines/system-needs.ts';
import { note, print, printJson, printTable } from '#bin/terminal/print.ts';

const reportOf = (name: EngineName) => ({ name, installed: isEngineInstalled(name), folder: engineFolder(name) });

export function engineCommands(program: Command): void {
  const engines = program.command('engines').description('manage the native packages with which this machine runs models and GPU kernels');
  engines
    .command('list', { isDefault: true })
    .description('list the engines and where they are installed')
    .option('--json', 'print one JSON document')
    .action(({ json }: { json?: boolean }) => {
      const all = ENGINES.map(reportOf);
      if (json) return printJson(all);
      printTable(
        ['ENGINE', 'INSTALLED IN'],
        all.map(({ name, installed, folder }) => [name, installed ? folder : null]),
      );
    });
  engines
    .command('install')
    .addArgument(
      new Argument(
        '[engine]',
        'cpu, cuda or vulkan for models; onnx for embeddings on CPUs; cuda-12 or cuda-13 for NVIDIA’s runtime; llama-server, llama-server-new or llama-server-mkl for images; webgpu for GPU kernels; libstdcxx for a newer C++ library',
      ).choices(ENGINES),
    )
    .description('download an engine; without a name, the one that runs models on this machine’s GPUs')
    .option('--json', 'print one JSON document')
    .action(async (named: EngineName | undefined, { json }: { json?: boolean }) => {
      if (named !== undefined) await install(named);
      const name = named ?? (await (await import('./engine-for-gpus.ts')).installForGpus(install));
      if (json) printJson(reportOf(name));
      else
        print(`the ${name} engine is installed in ${engineFolder(name)}${name === 'webgpu' ? '; restart a running agent to use it' : ''}`);
    });
}

async function install(name: EngineName): Promise<void> {
  // The GPU binaries are loaded by node-llama-cpp.
  const needed: EngineName[] = name === 'cuda' || name === 'vulkan' ? ['cpu', name] : [name];
  if (needed.includes('cpu') || name === 'webgpu') needed.push(...cxxRuntime());
  for (const engine of needed.filter((each) => !isEngineInstalled(each))) {
    note(`installing the ${engine} engine ...`);
    await installEngine(engine);
  }
}
