// A Vulkan driver that passes everything on to the library DRIVER, but refuses allocations above LIMIT bytes.
#include <dlfcn.h>
#include <stdint.h>
#include <string.h>

typedef void *(*Lookup)(void *, const char *);
typedef struct { int type; const void *next; uint64_t size; } Allocation;
enum { OUT_OF_DEVICE_MEMORY = -2 };

static Lookup device_lookup;
static int (*allocate)(void *, const Allocation *, const void *, void *);

static void *real(const char *name) { return dlsym(dlopen(DRIVER, RTLD_NOW), name); }

static int allocate_little(void *device, const Allocation *wanted, const void *allocator, void *memory) {
  return wanted->size > LIMIT ? OUT_OF_DEVICE_MEMORY : allocate(device, wanted, allocator, memory);
}

static void *look_up(void *device, const char *name) {
  if (strcmp(name, "vkAllocateMemory") != 0) return device_lookup(device, name);
  allocate = device_lookup(device, name);
  return allocate_little;
}

void *vk_icdGetInstanceProcAddr(void *instance, const char *name) {
  void *found = ((Lookup)real(__func__))(instance, name);
  if (found == NULL || strcmp(name, "vkGetDeviceProcAddr") != 0) return found;
  device_lookup = found;
  return look_up;
}

int vk_icdNegotiateLoaderICDInterfaceVersion(uint32_t *version) { return ((int (*)(uint32_t *))real(__func__))(version); }

void *vk_icdGetPhysicalDeviceProcAddr(void *instance, const char *name) { return ((Lookup)real(__func__))(instance, name); }
