// Package serve has what Sluice's servers share.
package serve

import (
	"cmp"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	defaultBurst = 200    // requests at once
	maxLimiters  = 20_000 // in memory; then all are dropped, so that an attacker with many addresses can't fill it
)

// Limits holds how often each caller may ask.
type Limits struct {
	Burst int // requests at once; 0: 200

	mu   sync.Mutex
	each map[string]*rate.Limiter
}

// Allow reports whether a caller may ask now for something that counts as so many requests.
func (l *Limits) Allow(who string, perSecond rate.Limit, cost int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.each == nil || len(l.each) >= maxLimiters {
		l.each = map[string]*rate.Limiter{}
	}
	lim := l.each[who]
	if lim == nil {
		lim = rate.NewLimiter(perSecond, cmp.Or(l.Burst, defaultBurst))
		l.each[who] = lim
	}
	return lim.AllowN(time.Now(), cost)
}

// Address identifies a stranger. Whoever has one address of IPv6 has the other 2^64 of
// its network as well, so they count as one.
func Address(remote string) string {
	from, err := netip.ParseAddrPort(remote)
	if err != nil {
		return remote
	}
	ip := from.Addr().Unmap()
	if ip.Is4() {
		return ip.String()
	}
	return netip.PrefixFrom(ip, 64).Masked().String()
}
