import { describe, expect, it } from 'vitest';

import { linuxFamily, readCpuFamily, windowsFamily } from '#agent/telemetry/cpu-family.ts';

const INTEL = 'GenuineIntel family 6 model 143';

describe('the family of a processor', () => {
  it('is vendor, family and model on x86, the same on Linux and Windows', () => {
    const cpuinfo =
      'processor\t: 0\nvendor_id\t: GenuineIntel\ncpu family\t: 6\nmodel\t\t: 143\nmodel name\t: Intel(R) Xeon(R) Platinum 8488C\n';
    expect(linuxFamily(cpuinfo)).toBe(INTEL);
    expect(windowsFamily({ PROCESSOR_IDENTIFIER: 'Intel64 Family 6 Model 143 Stepping 8, GenuineIntel' })).toBe(INTEL);
  });

  it('is implementer and part on ARM', () => {
    expect(linuxFamily('processor\t: 0\nCPU implementer\t: 0x41\nCPU part\t: 0xd4f\n')).toBe('ARM implementer 0x41 part 0xd4f');
  });

  it('is unknown where the system does not report it, and known on this machine', () => {
    expect(linuxFamily('')).toBeUndefined();
    expect(windowsFamily({})).toBeUndefined();
    expect(readCpuFamily(process.platform)).toMatch(/\S/);
  });
});
