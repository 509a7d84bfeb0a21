<script lang="ts">
  import type { DeploymentLimits } from '#contract/api/deployments.ts';
  import type { DeploymentAddress } from '#sdk/client/api/deployments.ts';

  import { useSession } from '../../app/context.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { edited } from '../../parts/form/edited.ts';
  import { inUnit } from '../../parts/form/in-unit.ts';
  import NumberField from '../../parts/NumberField.svelte';

  const { at, limits, onchange }: { at: DeploymentAddress; limits: DeploymentLimits; onchange: () => void } = $props();
  const GIB = 1024 ** 3;
  const { http } = useSession();
  let entities = $state<number | null>(null);
  let gib = $state<number | null>(null);
  let dialog: Confirm;
  let before: DeploymentLimits;

  function open(): void {
    before = limits;
    entities = limits.entities;
    gib = limits.bytes === null ? null : inUnit(limits.bytes, GIB);
    dialog.open();
  }

  const save = () => http.setDeploymentLimits(at, edited(before, { entities, bytes: gib === null ? null : Math.round(gib * GIB) })).then(onchange);
</script>

<Button onclick={open}>Limits</Button>
<Confirm bind:this={dialog} title="Limits of {at.name}" confirm="Save the limits" look="solid" onconfirm={save}>
  <p>A turn that would grow beyond a limit crashes. An empty field means no limit.</p>
  <NumberField label="Stored entities" name="entities" min={0} step={1} bind:value={entities} />
  <NumberField label="State, in GiB" min={0} max={2 ** 22} step="any" bind:value={gib} />
</Confirm>
