// Traces one light path backwards from the camera (Kajiya 1986), with direct sampling of the two lights at each diffuse bounce (Shirley,
// Wang, Zimmerman 1996). It uses only + - * / and sqrt in f64, whose results IEEE 754 defines exactly. No NaN can arise, because no divisor
// can be 0 and no argument of sqrt can be negative.

import { discX, discY, sampleDisc, sampleSphere, sphereX, sphereY, sphereZ, uniform } from "./random";
import {
  blocked, colourB, colourG, colourR, GLASS, hitDistance, hitMaterial, LIGHT, lightField, LIGHTS, METAL, normalX, normalY, normalZ, roughness, trace,
} from "./scene";

const DEPTH = 9;
const GLASS_INDEX: f64 = 1.5;
const COAT: f64 = 0.04;
/** The minimum probability of sampling a coat's weak reflection. Sampling it more often, with less weight, reduces noise in highlights. */
const COAT_CHANCE: f64 = 0.25;
/** Clamps the light that arrives through a diffuse bounce and a mirror, which would otherwise cause single bright pixels. */
const BRIGHTEST_DETOUR: f64 = 0.9;
/** Rays start this far from a surface, so that they do not hit it again. */
const OFFSET: f64 = 1e-5;

/** The radiance of the last path. */
export let lightR: f64 = 0;
export let lightG: f64 = 0;
export let lightB: f64 = 0;

// The current ray, and the throughput of the path.
let ox: f64 = 0, oy: f64 = 0, oz: f64 = 0;
let dx: f64 = 0, dy: f64 = 0, dz: f64 = 0;
let throughR: f64 = 0, throughG: f64 = 0, throughB: f64 = 0;
/** Lights count only if they are seen directly or in a mirror, because a diffuse bounce has already sampled them. */
let sharp: bool = true;
/** Whether the path has had a diffuse bounce. */
let scattered: bool = false;

export function followPath(fromX: f64, fromY: f64, fromZ: f64, towardsX: f64, towardsY: f64, towardsZ: f64): void {
  ox = fromX;
  oy = fromY;
  oz = fromZ;
  setDirection(towardsX, towardsY, towardsZ);
  lightR = lightG = lightB = 0.0;
  throughR = throughG = throughB = 1.0;
  sharp = true;
  scattered = false;
  for (let depth = 0; depth < DEPTH; depth++) {
    if (!trace(ox, oy, oz, dx, dy, dz)) {
      addSky();
      break;
    }
    if (hitMaterial == LIGHT) {
      addLight(depth);
      break;
    }
    ox += dx * hitDistance;
    oy += dy * hitDistance;
    oz += dz * hitDistance;
    if (hitMaterial == GLASS) refract();
    else if (hitMaterial == METAL) reflectMetal();
    else meetLacquer();
    if (depth >= 3 && !survives()) break;
  }
}

// @ts-ignore: decorator
@inline
function setDirection(x: f64, y: f64, z: f64): void {
  const scale = 1.0 / sqrt(x * x + y * y + z * z);
  dx = x * scale;
  dy = y * scale;
  dz = z * scale;
}

/** The sky: dark, greener towards the horizon, and with a wide warm light behind the camera for the metals to reflect. */
function addSky(): void {
  const up = max(dy, 0.0);
  const glow = (1.0 - up) * (1.0 - up);
  const low = glow * glow;
  const behind = max(0.0, dy * 0.62 - dz * 0.68 - dx * 0.3);
  const box = behind * behind * behind;
  lightR += throughR * (0.004 + 0.010 * low + 1.05 * box);
  lightG += throughG * (0.0062 + 0.024 * low + 0.96 * box);
  lightB += throughB * (0.0080 + 0.025 * low + 0.86 * box);
}

/** The small emissive spheres are never sampled directly, so they count on every path. The two lights count only if `sharp` is set. */
function addLight(depth: i32): void {
  const small = colourR < 5.0;
  if (!small && !sharp) return;
  // An emissive sphere that the camera sees directly is shaded a little, so that it does not look flat.
  const facing = depth == 0 && small ? 0.35 + 0.65 * max(0.0, -(dx * normalX + dy * normalY + dz * normalZ)) : 1.0;
  const most = scattered && !small ? BRIGHTEST_DETOUR : 1e9;
  lightR += min(most, throughR * colourR * facing);
  lightG += min(most, throughG * colourG * facing);
  lightB += min(most, throughB * colourB * facing);
}

/** Schlick's approximation of Fresnel's reflectance. */
// @ts-ignore: decorator
@inline
function schlick(cosine: f64, straight: f64): f64 {
  const rest = 1.0 - max(0.0, min(1.0, cosine));
  const square = rest * rest;
  return straight + (1.0 - straight) * square * square * rest;
}

/** Reflects the ray, with a random deviation that depends on the surface's roughness. */
function reflect(): void {
  const twice = 2.0 * (dx * normalX + dy * normalY + dz * normalZ);
  let rx = dx - twice * normalX;
  let ry = dy - twice * normalY;
  let rz = dz - twice * normalZ;
  if (roughness > 0.0) {
    sampleSphere();
    const reach = roughness * uniform();
    const sx = rx + sphereX * reach;
    const sy = ry + sphereY * reach;
    const sz = rz + sphereZ * reach;
    if (sx * normalX + sy * normalY + sz * normalZ > 0.0) {
      rx = sx;
      ry = sy;
      rz = sz;
    }
  }
  setDirection(rx, ry, rz);
  leave(1.0);
  sharp = true;
}

function reflectMetal(): void {
  const facing = -(dx * normalX + dy * normalY + dz * normalZ);
  throughR *= schlick(facing, colourR);
  throughG *= schlick(facing, colourG);
  throughB *= schlick(facing, colourB);
  reflect();
}

/** Continues with either the reflection on the coat or the diffuse bounce below it. */
function meetLacquer(): void {
  const share = schlick(-(dx * normalX + dy * normalY + dz * normalZ), COAT);
  const chance = max(share, COAT_CHANCE);
  const mirrored = uniform() < chance;
  const weight = mirrored ? share / chance : (1.0 - share) / (1.0 - chance);
  throughR *= weight;
  throughG *= weight;
  throughB *= weight;
  if (mirrored) reflect();
  else scatter();
}

/** Glass reflects or refracts the ray, with the probability of the Fresnel reflectance. */
function refract(): void {
  let cosine = -(dx * normalX + dy * normalY + dz * normalZ);
  const inside = cosine < 0.0;
  const side = inside ? -1.0 : 1.0;
  cosine *= side;
  const ratio = inside ? GLASS_INDEX : 1.0 / GLASS_INDEX;
  const square = 1.0 - ratio * ratio * (1.0 - cosine * cosine);
  if (inside) {
    throughR *= colourR;
    throughG *= colourG;
    throughB *= colourB;
  }
  const bent = square > 0.0 ? sqrt(square) : 0.0;
  const straight = (1.0 - GLASS_INDEX) / (1.0 + GLASS_INDEX);
  if (square <= 0.0 || uniform() < schlick(inside ? bent : cosine, straight * straight)) {
    const twice = 2.0 * cosine * side;
    setDirection(dx + twice * normalX, dy + twice * normalY, dz + twice * normalZ);
    leave(side);
  } else {
    const along = (ratio * cosine - bent) * side;
    setDirection(dx * ratio + normalX * along, dy * ratio + normalY * along, dz * ratio + normalZ * along);
    leave(-side);
  }
  sharp = true;
}

/** Moves the ray's origin to the outer (1) or inner (-1) side of the surface. */
// @ts-ignore: decorator
@inline
function leave(side: f64): void {
  ox += normalX * OFFSET * side;
  oy += normalY * OFFSET * side;
  oz += normalZ * OFFSET * side;
}

/** A diffuse bounce: adds the direct light, then continues in a cosine-weighted direction. */
function scatter(): void {
  const nx = normalX;
  const ny = normalY;
  const nz = normalZ;
  leave(1.0);
  throughR *= colourR;
  throughG *= colourG;
  throughB *= colourB;
  for (let light = 0; light < LIGHTS; light++) gatherFrom(light, nx, ny, nz);
  sampleSphere();
  const x = nx + sphereX;
  const y = ny + sphereY;
  const z = nz + sphereZ;
  if (x * x + y * y + z * z > 1e-9) setDirection(x, y, z);
  else setDirection(nx, ny, nz);
  sharp = false;
  scattered = true;
}

/** Samples the solid angle of a spherical light. */
function gatherFrom(light: i32, nx: f64, ny: f64, nz: f64): void {
  const x = lightField(light, 0) - ox;
  const y = lightField(light, 1) - oy;
  const z = lightField(light, 2) - oz;
  const radius = lightField(light, 3);
  const square = x * x + y * y + z * z;
  const distance = sqrt(square);
  const narrow = 1.0 - sqrt(max(0.0, 1.0 - (radius * radius) / square));
  const cosine = 1.0 - uniform() * narrow;
  const sine = sqrt(max(0.0, 1.0 - cosine * cosine));
  // Two axes perpendicular to the direction w to the light (Duff et al. 2017).
  const wx = x / distance;
  const wy = y / distance;
  const wz = z / distance;
  const sign = wz >= 0.0 ? 1.0 : -1.0;
  const a = -1.0 / (sign + wz);
  const b = wx * wy * a;
  do sampleDisc();
  while (discX * discX + discY * discY < 1e-6);
  const scale = sine / sqrt(discX * discX + discY * discY);
  const u = discX * scale;
  const v = discY * scale;
  const lx = (1.0 + sign * wx * wx * a) * u + b * v + wx * cosine;
  const ly = sign * b * u + (sign + wy * wy * a) * v + wy * cosine;
  const lz = -sign * wx * u - wy * v + wz * cosine;
  const facing = lx * nx + ly * ny + lz * nz;
  if (facing <= 0.0) return;
  if (blocked(ox, oy, oz, lx, ly, lz, distance - radius)) return;
  // The 1/pi of a Lambertian surface cancels the pi of the cone's solid angle.
  const share = facing * 2.0 * narrow;
  lightR += throughR * lightField(light, 5) * share;
  lightG += throughG * lightField(light, 6) * share;
  lightB += throughB * lightField(light, 7) * share;
}

/** Russian roulette: most dim paths end here, and the others get more weight. */
function survives(): bool {
  const chance = min(0.95, max(throughR, max(throughG, throughB)));
  if (uniform() >= chance) return false;
  throughR /= chance;
  throughG /= chance;
  throughB /= chance;
  return true;
}
