import { existsSync } from 'node:fs';

import { WEBGPU } from '#agent/drivers/kernel/webgpu/run-kernel.ts';

const CHROMIUM = '/usr/lib/chromium';
const DRIVER = `${CHROMIUM}/vk_swiftshader_icd.json`;

/** Whether WebGPU is here, and Chromium's software driver, on which kernels run as on a GPU. */
export const hasSoftwareGpu = existsSync(WEBGPU) && existsSync(DRIVER);

/** For an agent that shall take that driver for a GPU. */
export const SOFTWARE_GPU = { VK_DRIVER_FILES: DRIVER, LD_LIBRARY_PATH: CHROMIUM, CORPGRID_SOFTWARE_GPU: '1' };
