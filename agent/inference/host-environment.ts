/**
 * The environment of an inference host is an allowlist, so that the agent's secrets never reach the process that parses untrusted model
 * files.
 */

/** Variables that are needed to start a process and to find the GPU drivers. */
const PASSED = [
  'PATH',
  'LANG',
  'TMPDIR',
  'TEMP',
  'TMP',
  'SystemRoot',
  'windir',
  'LD_LIBRARY_PATH',
  'CUDA_PATH',
  'VULKAN_SDK',
  'VK_ICD_FILENAMES',
  'VK_DRIVER_FILES',
];

/** GPU drivers keep compiled kernels below these folders, and would otherwise compile them at each load. */
const CACHES = ['HOME', 'XDG_CACHE_HOME', 'APPDATA', 'LOCALAPPDATA', 'CUDA_CACHE_PATH', 'CUDA_CACHE_MAXSIZE'];

/** The variables that select devices in each GPU runtime. */
const VISIBLE = ['CUDA_VISIBLE_DEVICES', 'GGML_VK_VISIBLE_DEVICES', 'HIP_VISIBLE_DEVICES'];

/**
 * @param agent the agent's own environment
 * @param visible variables that restrict the host to its GPUs; by default the agent's own selection applies
 */
export function hostEnvironment(
  agent: Readonly<Record<string, string | undefined>>,
  visible: Readonly<Record<string, string>> = {},
): Record<string, string> {
  const environment: Record<string, string> = {};
  for (const name of [...PASSED, ...CACHES, ...VISIBLE]) {
    const value = agent[name];
    if (value !== undefined) environment[name] = value;
  }
  // Some chat templates include the date, and auditors in other time zones must render the same prompt.
  // At a crash, ggml would start a debugger or print a backtrace after the line with the cause.
  return { ...environment, ...visible, TZ: 'UTC', GGML_NO_BACKTRACE: '1' };
}
