/**
 * Variables that tell runtimes and libraries what a job has reserved. They are for those that ask the kernel by a system call, which the
 * sandbox's generated /proc and /sys cannot answer, and for systems without these files.
 */

const CORE_VARIABLES = [
  'OMP_NUM_THREADS',
  'OPENBLAS_NUM_THREADS',
  'MKL_NUM_THREADS',
  'PYTHON_CPU_COUNT',
  'NUMBA_NUM_THREADS',
  'GOMAXPROCS',
  'JULIA_CPU_THREADS',
  'DOTNET_PROCESSOR_COUNT',
  // R's mclapply.
  'MC_CORES',
];

/** Open MPI 4 reads the names with OMPI, and the launcher of Open MPI 5 those with PRTE. */
const OPEN_MPI = {
  // The ranks of every job on a machine would be bound to the same first CPUs.
  OMPI_MCA_hwloc_base_binding_policy: 'none',
  PRTE_MCA_hwloc_default_binding_policy: 'none',
  // More ranks than reserved cores are slow, but no error.
  OMPI_MCA_rmaps_base_oversubscribe: '1',
  PRTE_MCA_rmaps_default_mapping_policy: ':oversubscribe',
  // The sandbox refuses process_vm_readv.
  OMPI_MCA_btl_vader_single_copy_mechanism: 'none',
};

/** What a virtual machine needs besides its heap, for code, stacks and the collector's tables. */
const NON_HEAP_MIB = 192;

/** These variables hold lists of options, of which the last wins. */
const OPTION_LISTS = ['JAVA_TOOL_OPTIONS', 'NODE_OPTIONS'];

export function runtimeSettings(cores: number, memoryMiB: number): Record<string, string> {
  const count = String(Math.ceil(cores));
  const heapMiB = Math.ceil(Math.max(memoryMiB / 2, Math.min(memoryMiB * 0.75, memoryMiB - NON_HEAP_MIB)));
  return {
    ...Object.fromEntries(CORE_VARIABLES.map((name) => [name, count])),
    ...OPEN_MPI,
    // Unlike -Xmx, these options only change the default, so they cannot conflict with a program's own -Xms.
    JAVA_TOOL_OPTIONS: `-XX:ActiveProcessorCount=${count} -XX:MaxRAMPercentage=75.0 -XX:ErgoHeapSizeLimit=${heapMiB}m`,
    NODE_OPTIONS: `--max-old-space-size=${heapMiB}`,
    // A soft limit for all of the runtime's memory: near it, Go collects more often.
    GOMEMLIMIT: `${Math.ceil(memoryMiB * 0.9)}MiB`,
  };
}

/** `own` overrides `settings`, except that its options for Java and Node are appended. An empty value removes those options. */
export function withSettings(settings: Record<string, string>, own: Record<string, string>): Record<string, string> {
  const merged = { ...settings, ...own };
  for (const name of OPTION_LISTS) if (own[name] && settings[name]) merged[name] = `${settings[name]} ${own[name]}`;
  return merged;
}
