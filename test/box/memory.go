package box

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// LimitMemory limits all that the box's systemd starts from now on, together, as MemoryMax= of a slice would. Under the
// old control groups, a systemd in a container can't do that itself. Commands of Exec are not limited.
func (b *Box) LimitMemory(bytes int) error {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return err
	}
	set := func(name string, value int) error {
		return os.WriteFile(filepath.Join(b.memoryGroup, name), []byte(strconv.Itoa(value)), 0)
	}
	own := regexp.MustCompile(`:memory:(.*)`).FindSubmatch(groups)
	if own == nil {
		b.memoryGroup = filepath.Join("/sys/fs/cgroup", b.Name)
		return errors.Join(set("memory.max", bytes), set("memory.swap.max", 0))
	}
	b.memoryGroup = filepath.Join("/sys/fs/cgroup/memory", string(own[1]), b.Name)
	return errors.Join(os.Mkdir(b.memoryGroup, 0o755), set("memory.limit_in_bytes", bytes), set("memory.swappiness", 0),
		set("cgroup.procs", b.pid1))
}

// MemoryUse returns the most bytes that the box has had since LimitMemory, with its page cache, and how many processes
// the kernel has killed for want of more.
func (b *Box) MemoryUse() (peak, killed int, _ error) {
	read := func(unified, old string) string {
		text, err := os.ReadFile(filepath.Join(b.memoryGroup, unified))
		if err != nil {
			text, _ = os.ReadFile(filepath.Join(b.memoryGroup, old))
		}
		return string(text)
	}
	kills := regexp.MustCompile(`oom_kill \d+`).FindString(read("memory.events", "memory.oom_control"))
	_, err := fmt.Sscanf(read("memory.peak", "memory.max_usage_in_bytes")+kills, "%d\noom_kill %d", &peak, &killed)
	return peak, killed, err
}
