import { chmod, mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { findGpus, watchGpus } from '#agent/telemetry/gpus/find-gpus.ts';
import { findNvidiaGpus, NvidiaReadings, parseNvidiaLine } from '#agent/telemetry/gpus/nvidia-smi.ts';
import { parseMacDisplays, parseWindowsAdapters } from '#agent/telemetry/gpus/other-systems.ts';
import { MAC_M4, NVIDIA_BROKEN, NVIDIA_SERVER, NVIDIA_SPARK, WINDOWS_ADAPTERS } from '#tests/support/gpu-golden.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const GIB = 1024 ** 3;

/** Creates a folder that stands for /, and optionally a fake nvidia-smi on the path. */
async function machine({ files = {}, nvidiaSmi }: { files?: Record<string, string>; nvidiaSmi?: string }): Promise<string> {
  const root = await temporaryFolder('gpus');
  for (const [name, text] of Object.entries(files)) {
    await mkdir(path.dirname(path.join(root, name)), { recursive: true });
    await writeFile(path.join(root, name), `${text}\n`);
  }
  if (nvidiaSmi !== undefined) {
    await writeFile(path.join(root, 'nvidia-smi'), `#!/bin/sh\n${nvidiaSmi}\n`);
    await chmod(path.join(root, 'nvidia-smi'), 0o755);
  }
  vi.stubEnv('PATH', `${root}:/usr/bin:/bin`);
  onTestFinished(() => void vi.unstubAllEnvs());
  return root;
}

const prints = (text: string): string => `cat <<'END'\n${text}END`;
const pci = (address: string, files: Record<string, string>): Record<string, string> =>
  Object.fromEntries(Object.entries(files).map(([name, text]) => [`sys/bus/pci/devices/${address}/${name}`, text]));

const RADEON = {
  ...pci('0000:03:00.0', {
    class: '0x030000',
    vendor: '0x1002',
    device: '0x744c',
    uevent: 'DRIVER=amdgpu\nPCI_ID=1002:744C',
    unique_id: 'a1b2c3d4e5f60718',
    mem_info_vram_total: '25753026560',
    mem_info_vram_used: '1073741824',
    'hwmon/hwmon3/temp1_input': '52000',
    'hwmon/hwmon3/power1_average': '61400000',
  }),
  'proc/sys/kernel/osrelease': '6.12.1',
  'usr/share/misc/pci.ids':
    '1001  Kolter\n1002  AMD/ATI\n\t73bf  Navi 21\n\t744c  Navi 31 [Radeon RX 7900 XTX]\n\t\t1002 0e3b  RX 7900\n10de  NVIDIA',
};

describe('NVIDIA GPUs', () => {
  it('are read line by line, with what the driver does not know left unknown', () => {
    const [first = ''] = NVIDIA_SERVER.split('\n');
    expect(parseNvidiaLine(first)).toEqual({
      gpu: {
        name: 'NVIDIA L4',
        backend: 'cuda',
        memoryBytes: 23_034 * 1024 ** 2,
        integrated: false,
        driver: '580.95.05',
        uuid: 'GPU-2dee1e25-b3b5-007e-2b55-79f2d0f2ebe5',
        pci: '0000:17:00.0',
      },
      reading: { usedBytes: 1_423 * 1024 ** 2, celsius: 45 },
    });
    expect(parseNvidiaLine(NVIDIA_SPARK)).toMatchObject({ gpu: { memoryBytes: 0 }, reading: { usedBytes: null, celsius: 41 } });
    expect([', [N/A], 71.62', ', [N/A], [N/A]'].map((power) => parseNvidiaLine(first + power)?.reading.watts)).toEqual([72, undefined]);
    expect(parseNvidiaLine(NVIDIA_BROKEN)).toBeNull();
  });

  it.each([
    ['on the host', '81920, 500, 35, Enabled'],
    ['in a container', '[Insufficient Permissions], [Insufficient Permissions], 35, [N/A]'],
  ])('in MIG mode have an unknown size and a list of instances %s', async (_where, figures) => {
    const list =
      'GPU 0: NVIDIA A100 (UUID: GPU-1)\n  MIG 1g.10gb Device 0: (UUID: MIG-a)\n  MIG 2g.20gb Device 1: (UUID: MIG-b)\nGPU 1: NVIDIA A100 (UUID: GPU-2)\n  MIG 7g.80gb Device 0: (UUID: MIG-c)\n';
    const gpus = await findNvidiaGpus(async ([option]) =>
      option === '-L' ? list : `GPU-1, 00000000:17:00.0, NVIDIA A100, 580.95, ${figures}\n`,
    );
    expect(gpus).toMatchObject([{ memoryBytes: 0, isSizeUnknown: true, migInstances: ['MIG-a', 'MIG-b'] }]);
  });

  it('are detected by nvidia-smi', async () => {
    const root = await machine({ nvidiaSmi: prints(NVIDIA_SERVER) });
    const { gpus, problems } = await findGpus({ platform: 'linux', root });
    expect([gpus.map(({ pci: address }) => address), problems]).toEqual([['0000:17:00.0', '0000:65:00.0'], []]);
  });

  it('cost a bounded time when nvidia-smi hangs, and give a reason whenever it fails', async () => {
    const hangs = await machine({ nvidiaSmi: 'exec sleep 60' });
    expect(await findGpus({ platform: 'linux', root: hangs, withinMs: 50 })).toEqual({
      gpus: [],
      problems: ['nvidia-smi did not answer within 0.05 s'],
    });
    const fails = await machine({ nvidiaSmi: `${prints(NVIDIA_BROKEN)}\nexit 9` });
    expect((await findGpus({ platform: 'linux', root: fails })).problems).toEqual([expect.stringContaining("couldn't communicate")]);
  });

  it('are reported as a problem only if one has no driver', async () => {
    const none = await machine({});
    expect(await findGpus({ platform: 'linux', root: none })).toEqual({ gpus: [], problems: [] });
    const bare = await machine({ files: pci('0000:01:00.0', { class: '0x030200', vendor: '0x10de', device: '0x27b8' }) });
    expect((await findGpus({ platform: 'linux', root: bare })).problems).toEqual([expect.stringContaining('install the NVIDIA driver')]);
  });

  it('are read by one long-running program, and are unknown after it has been silent for too long', async () => {
    const root = await machine({ nvidiaSmi: `${prints(NVIDIA_SERVER)}\nexec sleep 60` });
    let now = 0;
    const readings = new NvidiaReadings({ now: () => now, wall: () => now }, path.join(root, 'nvidia-smi'));
    onTestFinished(() => readings.stop());
    const uuid = 'GPU-2dee1e25-b3b5-007e-2b55-79f2d0f2ebe5';
    await waitUntil('the driver has answered', () => readings.of(uuid).usedBytes !== null);
    expect(readings.of(uuid)).toEqual({ usedBytes: 1_423 * 1024 ** 2, celsius: 45 });
    now = 20_001;
    expect(readings.of(uuid)).toEqual({ usedBytes: null, celsius: null });
    // After a minute of silence it is killed and restarted.
    now = 60_000;
    await waitUntil('another one has answered', () => readings.of(uuid).usedBytes !== null);
  });
});

describe('other GPUs', () => {
  it('are found and read in /sys', async () => {
    const root = await machine({ files: RADEON });
    const { gpus } = await findGpus({ platform: 'linux', root });
    expect(gpus).toEqual([
      {
        name: 'AMD Navi 31 [Radeon RX 7900 XTX]',
        backend: 'vulkan',
        memoryBytes: 25_753_026_560,
        integrated: false,
        driver: 'amdgpu of Linux 6.12.1',
        uuid: 'a1b2c3d4e5f60718',
        pci: '0000:03:00.0',
      },
    ]);
    const watch = watchGpus(gpus, { clock: { now: () => 0, wall: () => 0 }, root });
    expect(await watch.read()).toEqual([{ usedBytes: GIB, celsius: 52, watts: 61 }]);
  });

  it('report their memory as each driver does, and integrated ones have none', async () => {
    const intel = { class: '0x030000', vendor: '0x8086', device: '0xe20b' };
    const files = {
      ...pci('0000:00:02.0', { ...intel, device: '0x4680' }),
      ...pci('0000:03:00.0', { ...intel, 'tile0/physical_vram_size_bytes': String(12 * GIB) }),
      ...pci('0000:04:00.0', { ...intel, 'drm/card2/lmem_total_bytes': String(16 * GIB) }),
      ...pci('0000:05:00.0', { ...intel, vendor: '0x1002', mem_info_vram_total: String(GIB / 2) }),
      ...pci('0000:06:00.0', { ...intel, class: '0x020000' }),
    };
    const { gpus } = await findGpus({ platform: 'linux', root: await machine({ files }) });
    expect(gpus.map((gpu) => [gpu.name, gpu.memoryBytes / GIB, gpu.integrated])).toEqual([
      ['Intel GPU 8086:4680', 0, true],
      ['Intel GPU 8086:e20b', 12, false],
      ['Intel GPU 8086:e20b', 16, false],
      ['AMD GPU 1002:e20b', 0, true],
    ]);
  });

  it('do not count as integrated when their driver reports no size, as xe does for Arc cards', async () => {
    const root = await machine({ files: pci('0000:03:00.0', { class: '0x030000', vendor: '0x8086', device: '0xe20b' }) });
    expect((await findGpus({ platform: 'linux', root })).gpus).toMatchObject([{ integrated: false, isSizeUnknown: true }]);
  });

  it('do not count as cards when the firmware reserves gigabytes for an APU', async () => {
    const apu = { class: '0x030000', vendor: '0x1002', mem_info_vram_total: String(4 * GIB), 'hwmon/hwmon3/in1_label': 'vddnb' };
    const root = await machine({ files: pci('0000:c1:00.0', apu) });
    expect((await findGpus({ platform: 'linux', root })).gpus).toMatchObject([{ integrated: true, memoryBytes: 0 }]);
    const names = ['AMD Radeon(TM) Graphics', 'AMD Radeon 780M Graphics', 'AMD Radeon RX 6600M'];
    const adapters = parseWindowsAdapters(names.map((name) => `PCI\\VEN_1002&DEV_15BF|${name}|1|${4 * GIB}`).join('\n'));
    expect(adapters.map(({ integrated }) => integrated)).toEqual([true, true, false]);
  });

  it('are listed by macOS and Windows', () => {
    expect(parseMacDisplays(MAC_M4)).toMatchObject([{ name: 'Apple M4 Pro', backend: 'metal', memoryBytes: 0, integrated: false }]);
    expect(() => parseMacDisplays('{"SPDisplays')).toThrow();
    expect(parseWindowsAdapters(WINDOWS_ADAPTERS).map((gpu) => [gpu.name, gpu.memoryBytes, gpu.integrated, gpu.driver])).toEqual([
      ['AMD Radeon RX 7900 XTX', 25_753_026_560, false, '32.0.21025.1024'],
      ['Intel(R) UHD Graphics 770', 0, true, '31.0.101.5590'],
    ]);
  });
});
