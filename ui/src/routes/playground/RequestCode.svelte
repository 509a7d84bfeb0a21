<script lang="ts">
  import Tabs from '../../parts/Tabs.svelte';
  import CodeBlock from './CodeBlock.svelte';
  import { type Language, LANGUAGES, requestCode, type ShownRequest, withKey } from './request-code.ts';

  /** With `key`, the code contains that key. */
  const { request, origin = location.origin, key }: { request: ShownRequest; origin?: string; key?: string } = $props();
  let language = $state<Language>('curl');
  const code = $derived(requestCode(language, request, origin));
</script>

<Tabs label="Language" tabs={LANGUAGES} selected={language} onselect={(value) => (language = value)}>
  <CodeBlock text={key === undefined ? code : withKey(code, key)} label={key === undefined ? 'Set CORPGRID_KEY to an API key' : 'It contains the key'} />
</Tabs>
