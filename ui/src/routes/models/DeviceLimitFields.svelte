<script lang="ts">
  import type { PullLimits } from '#contract/inference/models.ts';

  import CheckField from '../../parts/CheckField.svelte';
  import { namesOf } from '../../parts/name-list.ts';
  import TextField from '../../parts/TextField.svelte';

  /** The devices that may get a new model. An unused field leaves the setting of a stored model as it is. */
  let { limits = $bindable() }: { limits: PullLimits } = $props();
  // svelte-ignore state_referenced_locally -- the text stays as it was typed
  let pools = $state(limits.pools?.join(', ') ?? '');

  function setPools(text: string): void {
    pools = text;
    limits.pools = namesOf(text).length === 0 ? undefined : namesOf(text);
  }
</script>

<TextField label="Pools" name="pools" hint="Only devices of these pools get the model. Separated by commas; empty for any." bind:value={() => pools, setPools} />
<CheckField label="Run only on trusted devices" bind:checked={() => limits.trustedOnly === true, (isOn) => (limits.trustedOnly = isOn || undefined)} />
