import { z } from 'zod';

import { type FoundGpu, MIB } from './found-gpu.ts';

/** GPUs as macOS and Windows list them. */

export const MAC_QUERY = ['system_profiler', 'SPDisplaysDataType', '-json'] as const;

const Displays = z.object({
  SPDisplaysDataType: z.array(
    z.object({ sppci_model: z.string(), spdisplays_vendor: z.string().optional(), spdisplays_vram: z.string().optional() }),
  ),
});

/** @throws Error if the JSON is not a display report */
export function parseMacDisplays(json: string): FoundGpu[] {
  return Displays.parse(JSON.parse(json)).SPDisplaysDataType.map((card) => {
    const isApple = card.spdisplays_vendor?.endsWith('Apple') === true;
    const [, size = '0', unit] = /^(\d+) (MB|GB)$/.exec(card.spdisplays_vram ?? '') ?? [];
    const memoryBytes = isApple ? 0 : Number(size) * (unit === 'GB' ? 1024 : 1) * MIB;
    const integrated = !isApple && memoryBytes === 0;
    return { name: card.sppci_model, backend: 'metal', memoryBytes, integrated, driver: null, uuid: null, pci: null };
  });
}

/** Display adapters from the registry: the usual query stops counting memory at 4 GiB. */
export const WINDOWS_QUERY = [
  'powershell',
  '-NoProfile',
  '-NonInteractive',
  '-Command',
  "Get-ItemProperty 'HKLM:\\SYSTEM\\CurrentControlSet\\Control\\Class\\{4d36e968-e325-11ce-bfc1-08002be10318}\\0*' -ErrorAction SilentlyContinue | " +
    "ForEach-Object { '{0}|{1}|{2}|{3}' -f $_.MatchingDeviceId, $_.DriverDesc, $_.DriverVersion, $_.'HardwareInformation.qwMemorySize' }",
] as const;

/** The registry shows the memory that an APU reserves like a card's. The Vulkan engine, once installed, recognizes APUs of other names. */
const APU_NAME = /^AMD Radeon(\(TM\))? (\d+[MS] |Vega \d+ )?Graphics$/;

/** Returns only AMD and Intel adapters, because nvidia-smi reports more about NVIDIA's. */
export function parseWindowsAdapters(text: string): FoundGpu[] {
  return text.split(/\r?\n/).flatMap((line) => {
    const [id = '', name = '', driver = '', size = ''] = line.trim().split('|');
    if (!/^pci\\ven_(1002|8086)&/i.test(id) || name === '') return [];
    const memoryBytes = /^\d+$/.test(size) ? Number(size) : 0;
    const integrated = memoryBytes < 1024 * MIB || APU_NAME.test(name);
    const own = integrated ? 0 : memoryBytes;
    return [{ name, backend: 'vulkan', memoryBytes: own, integrated, driver: driver === '' ? null : driver, uuid: null, pci: null }];
  });
}
